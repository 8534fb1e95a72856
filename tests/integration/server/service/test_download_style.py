"""The readable download of an upload opens in the same spreadsheet as the upload."""

import io
from datetime import date, datetime

import pytest

from tests.integration.server.service.helpers import finished, ok

READABLE = {"readable": True, "keep_columns": True}


def uploaded(http, name, content, **form):
    batch = ok(http.post("/batches/upload", data=form, files={"file": (name, content)}), 201)
    assert finished(http, f"/batches/{batch['id']}")["ended"].keys() == {"succeeded"}
    return f"/batches/{batch['id']}/download"


def test_a_csv_file_keeps_its_separators(http):
    path = uploaded(http, "in.csv", b"text;total\none;-7,05\ntwo;1,5\n", handler="model/upper", prompt="{text}")
    lines = http.get(path, params=READABLE | {"format": "csv"}).content.decode("utf-8-sig").splitlines()
    assert [line.split(";")[:2] for line in lines] == [["text", "total"], ["one", "-7,05"], ["two", "1,5"]]
    assert ";" not in http.get(path, params={"format": "csv"}).text


def test_several_files_keep_their_separators(http):
    files = [("file", (name, b"amount;note\n1,5;x\n")) for name in ("a.csv", "b.csv")]
    batch = ok(http.post("/batches/upload", data={"handler": "halve"}, files=files), 201)["id"]
    finished(http, f"/batches/{batch}")
    assert "2;0,75;" in http.get(f"/batches/{batch}/download", params={"readable": True, "format": "csv"}).text


def test_a_fraction_in_a_result_gets_the_decimal_mark_of_the_file(http):
    path = uploaded(http, "in.csv", b"amount;note\n-7,05;x\n1,5;y\n", handler="halve")
    lines = http.get(path, params={"readable": True, "format": "csv"}).content.decode("utf-8-sig").splitlines()
    assert lines[1:] == ["1;-3,525;", "2;0,75;"]


def test_a_workbook_keeps_its_dates_and_its_texts(http):
    openpyxl = pytest.importorskip("openpyxl")
    noon = datetime.fromisoformat("2026-03-04T12:30")
    book = openpyxl.Workbook()
    for row in (["text", "due", "at", "code"], ["one", date(2026, 3, 4), noon, "2026-03-04"], ["two", None, noon, "x"]):
        book.active.append(row)
    book.save(content := io.BytesIO())
    path = uploaded(http, "in.xlsx", content.getvalue(), handler="model/upper", prompt="{text}")
    sheet = openpyxl.load_workbook(io.BytesIO(http.get(path, params=READABLE | {"format": "xlsx"}).content)).active
    assert [cell.value for cell in sheet[2]][:4] == ["one", noon.replace(hour=0, minute=0), noon, "2026-03-04"]

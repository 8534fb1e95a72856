"""Every input format gives a batch the same arguments, ids, prompts and kept columns."""

import gzip
import hashlib
import io
import json
import lzma
import sys
from compression import zstd
from types import SimpleNamespace

import pytest

from tests.unit.batches.bench import request_with
from wsaios.batches.plan.planner import prepare
from wsaios.batches.results.row_ids import ids_of
from wsaios.batches.rows.batch_key import batch_key
from wsaios.kernel.errors import InputError
from wsaios.tables.formats.mapping import ColumnMapping

ROWS = [{"Name": "a", "Text": "Größe"}, {"Name": "b", "Text": "2024"}]


def workbook():
    book = pytest.importorskip("xlsxwriter").Workbook(stream := io.BytesIO())
    sheet = book.add_worksheet()
    for line, cells in enumerate([("Name", "Text"), ("a", "Größe"), ("b", 2024)]):
        sheet.write_row(line, 0, cells)
    book.close()
    return stream.getvalue()


def parquet():
    table = pytest.importorskip("pyarrow").Table.from_pylist(ROWS)
    pytest.importorskip("pyarrow.parquet").write_table(table, stream := io.BytesIO())
    return stream.getvalue()


FILES = {
    "in.csv": lambda: "Übersicht für März;\n;\nName;Text\na;Größe\n;\nb;2024\n".encode("cp1252"),
    "in.txt": lambda: "Name\tText\na\tGröße\nb\t2024\n".encode("utf-16"),
    "in.json": lambda: json.dumps(dict(enumerate(ROWS))).encode(),
    "in.xlsx": workbook,
    "in.xlsx.gz": lambda: gzip.compress(workbook()),
    "in.xlsx.zst": lambda: zstd.compress(workbook()),
    "in.parquet": parquet,
    "in.parquet.xz": lambda: lzma.compress(parquet()),
}


def prompted(folder, source):
    request = request_with(
        source=source,
        out=str(folder / "out.jsonl"),
        model="any",
        base_url="http://127.0.0.1:9/v1",  # planning calls no server
        prompt="Explain {text}",
        id_column="name",
        keep_columns=True,
    )
    plan = prepare(request, folder, lambda _: None, lambda _: None)
    assert list(plan.arguments()) == [{"prompt": "Explain Größe"}, {"prompt": "Explain 2024"}]
    kept = [(row_id, str(row["text"])) for row_id, row in zip(plan.row_ids(), plan.kept.values(), strict=True)]
    assert kept == [("a", "Größe"), ("b", "2024")]
    return plan


def batch_of(plan):
    return SimpleNamespace(meta=plan.meta(), rows=plan.checked.rows)


@pytest.mark.parametrize("name", FILES)
def test_placeholders_ids_and_kept_columns_work_with_every_format(tmp_path, name):
    (tmp_path / name).write_bytes(FILES[name]())
    assert ids_of(batch_of(prompted(tmp_path, str(tmp_path / name))), {2}) == {2: "b"}


@pytest.mark.parametrize("name", ["in.csv", "in.xlsx", "in.parquet"])
def test_standard_input_is_the_same_batch_as_the_file(tmp_path, monkeypatch, name):
    (tmp_path / name).write_bytes(data := FILES[name]())
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))
    plan = prompted(tmp_path, "-")
    assert plan.key == prompted(tmp_path, str(tmp_path / name)).key
    with pytest.raises(InputError, match="standard input: it was not kept"):
        ids_of(batch_of(plan), {2})


@pytest.mark.parametrize(
    "text, options, is_same",
    [
        ("text,n\na,1\n\n", {}, True),
        ('text, n \na,"0,5"\n', {}, True),
        ("text,n\n,\na,1\n", {}, False),
        ("text,n\né,1\n", {"encoding": "cp1252"}, False),
    ],
)
def test_the_key_changes_only_if_the_rows_differ_from_a_literal_reading(bench, text, options, is_same):
    bench.source.write_bytes(text.encode())
    literal = batch_key(
        content_digest=hashlib.sha256(text.encode()).hexdigest(),
        mapping=ColumnMapping.parse(["text=text"]),
        id_column=None,
        handler="rows_of_test:shout",
        options={"max_attempts": 1},
        limit=None,
    )
    assert (bench.plan(id_column=None, **options).key == literal) is is_same

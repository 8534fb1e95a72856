"""Tables that people have labelled: contradictions, typos, commas, size, and a first column without a name."""

import csv
import json
import tracemalloc
from itertools import dropwhile
from pathlib import Path

import openpyxl
import pytest
from msgspec.structs import replace
from rich.cells import cell_len

import wsaios
from tests.acceptance.model_service import chat
from tests.integration.batches.interfaces.ways import CONFIG
from wsaios.batches.plan.options.request import request_of
from wsaios.batches.results.row_ids import OriginalInput
from wsaios.batches.trial.report import aligned
from wsaios.definitions.examples import check_examples
from wsaios.kernel.errors import InvalidInput
from wsaios.tables.excel import rows as excel_rows
from wsaios.tables.table import Table

HALF_LABELLED = [["", "topic"], ["charged twice", "billing"], ["late", ""], ["", ""], ["crushed", "delivery"]]
WITH_FOOTNOTE = [["", "code", "sales"], ["North", "N", "1"], ["South", "S", "2"], ["Source: our accounts", "", ""]]


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG + '[models.vectors]\napi = "embeddings"\n')
    provider.script = lambda _: chat("billing")


def write(name, rows):
    if name.endswith(".xlsx"):
        book = openpyxl.Workbook()
        for row in rows:
            book.active.append(row)
        book.save(name)
    else:
        with Path(name).open("w", encoding="utf-8", newline="") as file:
            csv.writer(file).writerows(rows)


def read_examples(rows, **options):
    write("checked.csv", [("text", "label"), *rows])
    given = {"source": "in.csv", "out": "out.csv", "model": "chat", "prompt": "{text}", "examples": "checked.csv"}
    return request_of(given | options, Path.cwd())


def warnings_for(cells, **options):
    request = read_examples([(f"text {number}", label) for number, label in enumerate(cells)], **options)
    return [note for note in request.example_notes if note.startswith("warning")]


@pytest.mark.parametrize("count, last_line", [(3, "row 6, line 7: its label is 'b'"), (25, "and 5 more")])
def test_contradicting_examples_are_named_at_once(count, last_line):
    pairs = [(f"text {number}", label) for label in "ab" for number in range(count)]
    with pytest.raises(InvalidInput, match="row 1, line 2 has the same text") as in_table:
        read_examples(pairs)
    with pytest.raises(InvalidInput) as in_pairs:
        check_examples("examples", pairs)
    assert str(in_table.value).count("has the same text") == str(in_pairs.value).count("has both") == min(count, 20)
    assert last_line in str(in_table.value).splitlines()[-1]


@pytest.mark.parametrize(
    "common, rare",
    [
        ("billing", "biling"),
        ("billing", "Billnig"),
        ("bug", "bgu"),
        ("bug", "bugs"),
        ("cancellation", "cancelaton"),
        ("card_arrival", "card arrival"),
        ("物流问题", "物流问提"),
    ],
)
def test_a_rare_label_that_looks_mistyped_gets_a_warning_and_stays(common, rare):
    labels = [common] * 10 + [rare]
    (warning,) = warnings_for(labels)
    assert f"{rare!r} is the label of 1 example in checked.csv, and looks like {common!r} mistyped" in warning
    assert set(read_examples(enumerate(labels)).labels) == {common, rare}
    assert not warnings_for(labels, labels=[common, rare])
    assert not warnings_for([common, rare] * 2)


@pytest.mark.parametrize(
    "common, rare",
    [
        ("level 1", "level 2"),
        ("type A", "type B"),
        ("stage II", "stage III"),
        ("12", "21"),
        ("score 1", "score -1"),
        ("grade A", "grade A-"),
        ("relevant", "irrelevant"),
        ("internal", "external"),
        ("male", "female"),
        ("好评", "差评"),
        ("billing", "Billing"),
        ("terms", "terms and conditions"),
    ],
)
def test_a_rare_label_of_its_own_gets_no_warning(common, rare):
    assert not warnings_for([common] * 10 + ["other", rare])


def test_a_label_in_two_widths_gets_a_warning_however_often_it_occurs():
    (warning,) = warnings_for(["bug", "\uff42\uff55\uff47"] * 10)
    assert "is the label of 10 examples in checked.csv, and is 'bug' in other characters" in warning


@pytest.mark.parametrize("both", ["billing; delivery", "Billing, delivery", "billing/delivery", "billing、delivery"])
def test_a_rare_label_that_lists_two_others_gets_a_warning(both):
    (warning,) = warnings_for(["billing", "delivery"] * 5 + [both])
    assert f"{both!r} is the label of 1 example in checked.csv, and looks like the labels 'billing', 'del" in warning


@pytest.mark.parametrize(
    "cells, cut",
    [
        (["Food, drink; Parking", "Parking"], "'Food, drink'"),
        (["Food, drink", "Food, drink", "Parking"], "'Food, drink'"),
        (["Health and safety; Parking"], "'Health and safety'"),
        (["Food, Parking", "Parking", "Staff, Food"], None),
        (["Food; Parking", "Food, Parking"], None),
        (['["Food, drink", "Parking"]', '["Food, drink"]'], None),
    ],
)
def test_labels_that_are_cut_apart_get_a_warning(cells, cut):
    warnings = warnings_for(cells, multi_label=True)
    assert [f"cuts apart {cut};" in warning and "labels_file" in warning for warning in warnings] == [True] * bool(cut)


def test_a_file_of_labels_keeps_them_whole():
    Path("labels.txt").write_text("Food, drink\nParking\n")
    request = read_examples([("a", "Food, drink; Parking")], multi_label=True, labels_file="labels.txt")
    assert (request.examples, request.example_notes) == ([("a", ["Food, drink", "Parking"])], ())


@pytest.mark.slow
def test_examples_past_the_limit_are_refused_before_they_are_all_in_memory():
    rows = ((f"{number} {'x' * 100_000}", "ab"[number % 2]) for number in range(400))
    write("large.csv", [("text", "label"), *rows])
    tracemalloc.start()
    try:
        with pytest.raises(InvalidInput, match=r"too large by row 21\b.* 2,048 KiB"):
            read_examples([], examples="large.csv")
        assert tracemalloc.get_traced_memory()[1] < Path("large.csv").stat().st_size / 2
    finally:
        tracemalloc.stop()


def test_repeated_examples_count_once_towards_the_limit():
    assert len(read_examples([("x" * 100_000, "a")] * 30 + [("y", "b")]).examples) == 2


def test_the_refusal_of_several_labels_says_what_works():
    with pytest.raises(InvalidInput, match="use a language model, or one run for each label"):
        wsaios.map([{"text": "a"}], model="vectors", labels=["a", "b"], multi_label=True)


def test_chinese_labels_line_up():
    lines = aligned([["label", "rows"], ["物流问题", "1000"], ["退款", "2000"]])
    assert set(map(cell_len, lines)) == {14}


@pytest.mark.parametrize("names", [["in.csv"], ["in.xlsx"], ["in.csv", "more.csv"]])
def test_text_only_in_an_unnamed_first_column_is_a_row_if_the_prompt_uses_it(names):
    for name in names:
        write(name, HALF_LABELLED)
    rows = wsaios.map(list(map(Path, names)), model="chat", prompt="{column 1}")
    assert [row["column 1"] for row in rows] == ["charged twice", "late", "crushed"] * len(names)


def test_a_footnote_in_an_unnamed_column_of_ids_stays_out(command):
    write("in.csv", HALF_LABELLED)
    run = ("batch", "run", "in.csv", "--model", "chat", "--prompt", "{topic}", "--id", "column 1", "--out", "out.csv")
    assert command(*run, "--json", "--quiet")["rows"] == 2


@pytest.mark.parametrize(
    "options",
    [
        ["--model", "chat", "--prompt", "{column 1}: {sales}", "--id", "code"],
        ["--handler", "regions:describe", "--map", "name=column 1", "--map", "sales=sales"],
    ],
)
def test_a_footnote_stays_out_if_a_row_needs_another_column(command, options):
    write("in.csv", WITH_FOOTNOTE)
    Path("regions.py").write_text("def describe(name: str, sales: int):\n    return f'{name}: {sales}'\n")
    assert command("batch", "run", "in.csv", *options, "--out", "out.csv", "--json", "--quiet")["succeeded"] == 2


def test_an_export_has_the_rows_that_its_batch_had(command):
    write("in.csv", HALF_LABELLED)
    run = ("batch", "run", "in.csv", "--model", "chat", "--prompt", "{column 1}", "--out", "out.csv")
    batch = command(*run, "--json", "--quiet")["id"]
    command("batch", "export", batch, "--keep-columns", "--out", "export.jsonl")
    exported = map(json.loads, Path("export.jsonl").read_text().splitlines())
    assert [row["column 1"] for row in exported] == ["charged twice", "late", "crushed"]

    with wsaios.Client() as client:
        view = client.batch_status(batch)
    of_release_8 = replace(view, rows=2, meta=view.meta | {"reading": {"adjusted": ["empty"]}})
    assert [row["column 1"] for _, row, _ in OriginalInput(of_release_8).rows()] == ["charged twice", "crushed"]


def test_the_empty_rows_of_a_workbook_are_not_examined(monkeypatch):
    book = openpyxl.Workbook()
    book.active.append(["text"])
    book.active.append(["first"])
    book.active.cell(5000, 1, "last")
    for line in (1, 2, 5000):
        book.active.cell(line, 2).number_format = "0.0"  # an empty cell at the end, which must be trimmed
    book.save("in.xlsx")
    examined = []
    monkeypatch.setattr(excel_rows, "dropwhile", lambda test, cells: examined.append(cells) or dropwhile(test, cells))
    rows = Table(Path("in.xlsx"), "in.xlsx").rows()
    assert [(row.line, row.values["text"]) for row in rows] == [(2, "first"), (5000, "last")]
    assert len(examined) == 3

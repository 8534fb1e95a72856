"""``wsaios batch export``, on ledgers without a running scheduler."""

import asyncio
import json

import pytest
from typer.testing import CliRunner

from tests.unit.batches.bench import Bench, imports_as_before
from tests.unit.batches.read_back import read_back
from wsaios import Client
from wsaios.cli.root import app


@pytest.fixture
def bench(tmp_path):
    with imports_as_before():
        yield Bench(tmp_path)


@pytest.fixture
def batch(bench):
    return asyncio.run(bench.run(bench.plan("picky"))).id


def export(bench, batch, name, *options):
    out = str(bench.folder / name)
    return CliRunner().invoke(app, ["batch", "export", batch, "--out", out, "--ledger", bench.ledger, *options])


def columns(path, *names):
    header, *rows = read_back(path)
    return [[row[header.index(name)] for name in names] for row in rows]


@pytest.mark.parametrize("name", ["e.jsonl", "e.xlsx", "e.parquet"])
def test_a_batch_run_is_exported_with_the_ids_and_columns_of_its_input(bench, batch, name):
    done = export(bench, batch, name, "--keep-columns", "--keep-failed", "--json")
    assert json.loads(done.stdout)["states"] == {"succeeded": 2, "failed": 1}
    assert columns(bench.folder / name, "input_id", "row", "state", "result", "name", "error") == [
        ["n-a", 1, "succeeded", "a", "n-a", None],
        ["n-b", 2, "failed", None, "n-b", "ValueError: b"],
        ["n-c", 3, "succeeded", "c", "n-c", None],
    ]
    assert list(bench.folder.glob(".*")) == []


@pytest.mark.parametrize("name", ["e.jsonl", "e.xlsx", "e.parquet"])
def test_a_readable_export_starts_with_the_input_and_has_no_traceback(bench, batch, name):
    assert export(bench, batch, name, "--keep-columns", "--readable").exit_code == 0
    header, _, failed, _ = read_back(bench.folder / name)
    assert header == ["name", "text", "row", "result", "error"]
    assert failed == ["n-b", "b", 2, None, "ValueError: b"]


def test_a_readable_export_keeps_the_name_of_the_id_column(bench, batch):
    assert export(bench, batch, "e.csv", "--readable").exit_code == 0
    assert read_back(bench.folder / "e.csv")[:2] == [["name", "row", "result", "error"], ["n-a", "1", "a", ""]]


def test_the_arguments_take_the_place_of_an_input_that_has_changed(bench, batch):
    bench.texts("x", "y", "z")
    done = export(bench, batch, "e.csv", "--keep-columns")
    assert "the batch's input cannot be used" in done.stderr
    assert read_back(bench.folder / "e.csv")[0] == ["row", "id", "state", "result", "failure", "text"]
    assert columns(bench.folder / "e.csv", "text") == [["a"], ["b"], ["c"]]


def test_only_overwrite_replaces_a_file_and_never_the_input_or_the_ledger(bench, batch):
    (bench.folder / "e.csv").write_text("mine")
    for name, *options in (("e.csv",), ("in.csv", "--overwrite"), ("work.db", "--overwrite")):
        before = (bench.folder / name).read_bytes()
        assert export(bench, batch, name, *options).exit_code == 2
        assert (bench.folder / name).read_bytes() == before
    assert export(bench, batch, "e.csv", "--overwrite").exit_code == 0
    assert len(read_back(bench.folder / "e.csv")) == 4


def test_a_file_that_another_program_holds_is_refused(bench, batch, monkeypatch):
    (bench.folder / "e.csv").write_text("mine")
    monkeypatch.setattr("wsaios.system.files.is_held", lambda path: path.name == "e.csv")
    assert "is open in another program" in export(bench, batch, "e.csv", "--overwrite").stderr
    assert (bench.folder / "e.csv").read_text() == "mine"


def test_an_unfinished_batch_is_exported_in_pages_with_the_arguments_of_all_rows(bench, monkeypatch):
    monkeypatch.setattr("wsaios.scheduler.service.batches.batch_results._ARGUMENT_BYTES", 10)
    with Client(bench.ledger) as client:
        batch = client.submit_many("later", [{"id": 7}, {"id": 8}, {"id": 9, "result": "old"}]).id
    assert "3 rows, 3 unfinished" in export(bench, batch, "e.csv", "--keep-columns").stdout
    assert columns(bench.folder / "e.csv", "input_id", "input_result") == [["7", ""], ["8", ""], ["9", "old"]]

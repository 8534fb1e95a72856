"""Whole batches written in each format, with and without the input's columns."""

import asyncio
import errno
import sys

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import xlsxwriter.workbook

from tests.unit.batches.bench import Listener
from tests.unit.batches.read_back import read_back
from wsaios.batches.run.file_run import BatchRun
from wsaios.kernel.errors import InputError, InvalidInput, MissingExtra
from wsaios.tables.output import excel_file
from wsaios.tables.output.table import Table

every_format = pytest.mark.parametrize("extension", [".jsonl", ".csv", ".xlsx", ".parquet"])


def hidden_files(bench):
    return list(bench.folder.glob(".*"))


@every_format
async def test_results_and_errors_have_the_format_of_the_extension(bench, extension):
    bench.out = bench.folder / f"r{extension.upper()}"
    summary = await bench.run(bench.plan("picky", keep_columns=True))
    assert read_back(bench.out) == [["id", "result", "name", "text"], ["n-a", "a", "n-a", "a"], ["n-c", "c"] * 2]
    errors = bench.folder / f"r.errors{extension.upper()}"
    row = "2" if extension == ".csv" else 2
    assert read_back(errors) == [["id", "row", "type", "message"], ["n-b", row, "ValueError", "b"]]
    assert (summary.errors, hidden_files(bench)) == (str(errors), [])


@every_format
async def test_failed_rows_are_kept_in_place_on_request_also_in_an_existing_copy(bench, extension):
    await bench.run(bench.plan("picky"))
    bench.out = bench.folder / f"again{extension}"
    await bench.run(bench.plan("picky"))
    summary = await bench.run(bench.plan("picky", keep_failed=True, keep_columns=True))
    null = "" if extension == ".csv" else None
    assert read_back(bench.out) == [
        ["id", "result", "name", "text", "error"],
        ["n-a", "a", "n-a", "a", null],
        ["n-b", null, "n-b", "b", "ValueError: b"],
        ["n-c", "c", "n-c", "c", null],
    ]
    assert (summary.ran, summary.errors) == (0, str(bench.folder / f"again.errors{extension}"))


async def test_an_input_column_named_error_keeps_its_name(bench):
    bench.source.write_text("name,text,error\nn,b,mine\n")
    await bench.run(bench.plan("picky", keep_failed=True, keep_columns=True))
    assert [row[-2:] for row in read_back(bench.out)] == [["error", "result_error"], ["mine", "ValueError: b"]]


async def test_the_errors_of_several_stages_name_the_handler(bench):
    bench.out = bench.folder / "r.csv"
    await bench.run(bench.plan("picky", then=("rows_of_test:shout",)))
    assert [row[-1] for row in read_back(bench.folder / "r.errors.csv")] == ["handler", "rows_of_test:picky"]


@every_format
async def test_a_finished_batch_is_written_again_without_running_a_row(bench, extension):
    await bench.run(bench.plan("picky"))
    bench.out = bench.folder / f"again{extension}"
    for keep_columns, width in ((False, 2), (False, 2), (True, 4), (True, 4)):
        summary = await bench.run(bench.plan("picky", keep_columns=keep_columns))
        assert (summary.ran, [len(row) for row in read_back(bench.out)]) == (0, [width] * 3)
    assert hidden_files(bench) == []


async def test_keeping_columns_does_not_replace_a_copy_that_was_edited(bench):
    await bench.run(bench.plan())
    bench.out = bench.folder / "again.csv"
    await bench.run(bench.plan())
    bench.out.write_bytes(edited := bench.out.read_bytes().replace(b"A", b"Z"))
    with pytest.raises(InvalidInput, match=r"again\.csv exists"):
        await bench.run(bench.plan(keep_columns=True))
    assert (bench.out.read_bytes(), hidden_files(bench)) == (edited, [])


@pytest.mark.parametrize(
    "id_column, expected",
    [
        ("id", [["id", "result", "text", "input_id"], ["007", "A", "a", "x"]]),
        (None, [["id", "result", "input_input_id", "text", "input_id"], [1, "A", "007", "a", "x"]]),
    ],
)
async def test_an_input_column_named_id_is_kept_once(bench, id_column, expected):
    bench.source.write_text("id,text,input_id\n007,a,x\n")
    await bench.run(bench.plan(id_column=id_column, keep_columns=True))
    assert read_back(bench.out) == expected


async def test_the_columns_of_all_rows_up_to_the_limit_are_kept(bench):
    bench.source, bench.out = bench.folder / "in.jsonl", bench.folder / "r.parquet"
    bench.source.write_text('{"text": "a"}\n{"tags": [1], "text": "b"}\n{"text": "c", "result": 1}\n')
    await bench.run(bench.plan(id_column=None, limit=2, keep_columns=True))
    assert read_back(bench.out) == [["id", "result", "text", "tags"], [1, "A", "a", None], [2, "B", "b", [1]]]


async def test_columns_are_not_kept_from_an_input_that_has_changed(bench):
    plan = bench.plan(id_column=None, keep_columns=True)
    with pytest.raises(InputError, match="changed"):
        await bench.run(plan, Listener(write=lambda: bench.texts("a", "b", "d")))
    assert (bench.out.exists(), hidden_files(bench)) == (False, [])


def write_parquet_input(bench, texts):
    bench.source = bench.folder / "in.parquet"
    pq.write_table(pa.table({"id": [f"n-{text}" for text in texts], "text": list(texts)}), bench.source)


@pytest.mark.parametrize("options", [{}, {"sample": 3}, {"limit": 3, "keep_failed": True}, {"into": "answer"}], ids=str)
async def test_parquet_results_of_a_parquet_file_have_the_same_rows_as_other_formats(bench, options):
    write_parquet_input(bench, "abcdefgh")
    files = []
    for extension in (".parquet", ".xlsx"):
        bench.out = bench.folder / f"r{extension}"
        await bench.run(bench.plan("picky", id_column=None, keep_columns=True, **options))
        files.append(
            [read_back(path) for path in sorted(bench.folder.glob(f"r*{extension}"), key=lambda path: path.stem)]
        )
    assert files[0] == files[1]


async def test_parquet_results_take_no_columns_from_a_parquet_file_that_has_changed(bench):
    write_parquet_input(bench, "abc")
    bench.out = bench.folder / "r.parquet"
    plan = bench.plan(id_column=None, keep_columns=True)
    with pytest.raises(InputError, match="changed"):
        await bench.run(plan, Listener(write=lambda: write_parquet_input(bench, "abd")))
    assert (bench.out.exists(), hidden_files(bench)) == (False, [])


def test_a_kept_column_named_result_gets_a_prefix(bench):
    bench.source.write_text("name,text,result\nn,a,old\n")
    assert bench.plan().kept is None
    assert bench.plan(keep_columns=True).kept.names == ("name", "text", "input_result")


def test_more_rows_than_a_sheet_holds_are_refused_by_the_plan(bench, monkeypatch):
    monkeypatch.setattr(excel_file, "MAX_ROWS", 3)
    bench.out = bench.folder / "r.xlsx"
    assert bench.plan(limit=2).checked.rows == 2
    with pytest.raises(InvalidInput, match="holds 2 rows below its header, and this batch needs 3"):
        bench.plan()


def test_a_missing_extra_is_refused_by_the_plan(bench, monkeypatch):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    monkeypatch.delitem(sys.modules, "wsaios.tables.output.parquet_file", raising=False)
    bench.out = bench.folder / "r.parquet"
    with pytest.raises(MissingExtra, match=r"\[parquet\]"):
        bench.plan()


async def test_warnings_reach_the_user(bench):
    bench.texts("=1+1")
    bench.out, listener = bench.folder / "r.csv", Listener()
    await bench.run(bench.plan(), listener)
    assert [note.partition(" that")[0] for note in listener.notes] == ["r.csv: put an apostrophe before 1 cell"]


@pytest.mark.parametrize("extension", [".csv", ".xlsx", ".parquet"])
async def test_a_stop_during_the_conversion_leaves_no_file(bench, monkeypatch, extension):
    bench.out = bench.folder / f"r{extension}"
    run = BatchRun(bench.plan(), Listener(), ledger=bench.ledger)
    loop, chunks = asyncio.get_running_loop(), Table.chunks

    def stop_then_read(table):
        loop.call_soon_threadsafe(run.stop)
        assert table._stop.wait(60)  # noqa: SLF001  # the signal that the stop has reached the thread
        return chunks(table)

    with monkeypatch.context() as patch:
        patch.setattr(Table, "chunks", stop_then_read)
        assert not (await run.go()).finished
    assert (bench.out.exists(), hidden_files(bench)) == (False, [])
    assert ((await bench.run(bench.plan())).ran, len(read_back(bench.out))) == (0, 4)


async def test_a_full_disk_while_a_workbook_is_saved_keeps_the_old_file(bench, monkeypatch):
    bench.out = bench.folder / "r.xlsx"
    await bench.run(bench.plan())
    before = bench.out.read_bytes()

    def full(*arguments, **options):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(xlsxwriter.workbook, "ZipFile", full)
    with pytest.raises(InvalidInput, match=r"No space.*nothing is lost"):
        await bench.run(bench.plan(keep_columns=True))
    assert (bench.out.read_bytes(), hidden_files(bench)) == (before, [])

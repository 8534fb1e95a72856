"""`wsaios.map` returns the kind of table that it was given, whatever that holds."""

import asyncio
import os
import signal
import string
import threading
import tracemalloc
from datetime import UTC, datetime
from decimal import Decimal

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest

import wsaios
from wsaios.kernel.errors import InputError, InvalidInput, LedgerOwned, UnknownHandler, UnknownModel


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("WSAIOS_LEDGER", "OPENAI_BASE_URL"):
        monkeypatch.delenv(name, raising=False)


def run(data, handler, **options):
    return wsaios.map(data, handler=handler, quiet=True, **options)


async def echo(**row):
    return row


async def picky(n):
    if n == 2:
        raise wsaios.GiveUp("not two")
    return n * 10


KINDS = {
    "pandas": (pd.DataFrame, lambda frame: frame.astype(object).where(frame.notna(), None).to_dict("records")),
    "polars": (pl.DataFrame, pl.DataFrame.to_dicts),
    "lazy": (pl.LazyFrame, lambda frame: frame.collect().to_dicts()),
    "arrow": (pa.Table.from_pylist, lambda table: table.to_pylist()),
    "record batch": (pa.RecordBatch.from_pylist, lambda table: table.to_pylist()),
    "list": (list, list),
}


@pytest.mark.parametrize("make, rows_of", KINDS.values(), ids=KINDS)
def test_the_same_kind_comes_back_with_failed_rows_in_place(make, rows_of):
    given = [{"n": 3, "result": "a"}, {"n": 2, "result": "b"}, {"n": 1, "result": "c"}]
    data = make([dict(row) for row in given])
    out = run(data, picky)
    assert (type(out), rows_of(data)) == (type(data), given)
    assert [list(row.values()) for row in rows_of(out)] == [
        [3, "a", 30, None],
        [2, "b", None, "GiveUp: not two"],
        [1, "c", 10, None],
    ]
    assert list(rows_of(out)[0]) == ["n", "result", "result_result", "error"]


@pytest.mark.parametrize("data", [pd.DataFrame({"n": []}), pl.DataFrame({"n": []}), pa.table({"n": []})])
def test_an_empty_frame_gets_the_columns_and_creates_no_ledger(data, tmp_path):
    out = run(data, picky)
    assert (len(out), list(getattr(out, "column_names", out.columns))) == (0, ["n", "result", "error"])
    assert (run([], picky), list(tmp_path.iterdir())) == ([], [])


def test_a_path_gives_a_list_of_its_first_rows(tmp_path):
    async def double(n: int):
        return 2 * n

    (tmp_path / "in.csv").write_text("n;note\n4;a\n5;b\n")
    assert run(tmp_path / "in.csv", double, limit=1) == [{"n": "4", "note": "a", "result": 8, "error": None}]


def test_pandas_values_arrive_as_json_and_the_frame_keeps_its_index_and_types():
    frame = pd.DataFrame(
        {
            "when": pd.to_datetime(["2024-05-01 12:00", None], utc=True),
            "kind": pd.Categorical(["x", None]),
            "count": pd.array([1, None], "Int64"),
            "share": pd.array([0.7, float("nan")], "float32"),
            "month": pd.PeriodIndex(["2024-05", None], freq="M"),
            7: [[Decimal("1.5")], pd.NA],
        }
    ).set_axis(pd.MultiIndex.from_tuples([("a", 1), ("a", 1)], names=["shop", None]))
    before = frame.copy()
    out = run(frame, echo)
    first = {"when": "2024-05-01T12:00:00Z", "kind": "x", "count": 1, "share": 0.7, "month": "2024-05", "7": ["1.5"]}
    assert out["result"].tolist() == [first | {"shop": "a"}, dict.fromkeys(first) | {"shop": "a"}]
    pd.testing.assert_frame_equal(out.iloc[:, : before.shape[1]], before)
    pd.testing.assert_frame_equal(frame, before)


@pytest.mark.parametrize("kind", [pl.from_arrow, lambda table: table])
def test_typed_columns_arrive_as_json(kind):
    table = pa.table(
        {
            "when": pa.array([datetime(2024, 5, 1, tzinfo=UTC), None], pa.timestamp("ns", "UTC")),
            "kind": pa.array(["x", None]).dictionary_encode(),
            "share": pa.array([0.7, float("nan")], pa.float32()),
        }
    )
    found = pa.table(run(kind(table), echo)).column("result").to_pylist()
    assert found == [{"when": "2024-05-01T00:00:00Z", "kind": "x", "share": 0.7}, dict.fromkeys(table.column_names)]


@pytest.mark.parametrize(
    "results, expected",
    [
        ([{"a": 1}, {"b": [0.5, 1]}], [{"a": 1, "b": None}, {"a": None, "b": [0.5, 1.0]}]),
        ([1, "one"], ["1", '"one"']),
        ([2**70, {}], [str(2**70), "{}"]),
    ],
)
def test_a_typed_column_loses_nothing_of_differing_results(results, expected):
    assert run(pl.DataFrame({"n": [0, 1]}), lambda n: results[n])["result"].to_list() == expected


def test_multi_level_and_repeated_column_names():
    frame = pd.DataFrame([[1, 2, 3]], columns=pd.MultiIndex.from_tuples([("a", "x"), ("b", "y"), ("b", "y")]))
    assert run(frame, picky, map={"n": "a.x"})["result"].tolist() == [10]
    with pytest.raises(InputError, match=r"2 columns have the name 'b\.y'"):
        run(frame, picky, map={"n": "b.y"})


def test_a_value_without_a_json_form_is_an_error_only_where_it_is_needed():
    rows = [{"n": 1, "image": None}, {"n": 3, "image": object()}]
    assert [row["result"] for row in run(rows, echo)] == [{"n": 1}, {"n": 3}]
    with pytest.raises(InputError, match="list, row 2, column 'image': object has no JSON form"):
        run(rows, picky, map={"n": "image"})


@pytest.mark.parametrize(
    "data, options, error, message",
    [
        (pd.Series([1]), {"handler": picky}, InvalidInput, "call to_frame"),
        (["text"], {"handler": picky}, InputError, "row 1: must be a dict"),
        ({"n": [1]}, {"handler": picky}, InvalidInput, "not dict"),
        ([{"m": 1}], {"handler": picky}, InputError, """'m'.*use mapping={"n": "COLUMN"}"""),
        ([{"m": 1}], {"model": "openai:chat"}, InputError, "^list, row 1: no column 'prompt'"),
        ([{"n": 1}], {"handler": picky, "sheet": "a"}, InvalidInput, "sheet: applies only to a file"),
        ([{"n": 1}], {"handler": picky, "max_cost": 1}, InvalidInput, "^max_cost: no handler .* can report usage"),
        ([{"n": 1}], {"handler": "nobody:work"}, UnknownHandler, "nobody"),
        ([{"n": 1}], {"model": "nobody"}, UnknownModel, "nobody"),
    ],
)
def test_a_wrong_call_is_refused_before_anything_is_created(data, options, error, message, tmp_path):
    with pytest.raises(error, match=message):
        wsaios.map(data, **options)
    assert not list(tmp_path.iterdir())


def test_a_repeated_call_runs_nothing_unless_the_function_or_its_columns_have_changed():
    calls = []

    def times(factor):
        return lambda n: calls.append(n) or n * factor

    assert run([{"n": 1}], times(2))[0]["result"] == 2
    assert run([{"n": 1, "note": "new"}], times(2)) == [{"n": 1, "note": "new", "result": 2, "error": None}]
    assert run([{"n": 1}], times(3), then=str_of)[0]["result"] == "3"
    assert run([{"n": 1}], times(2), fresh=True)[0]["result"] == 2
    assert calls == [1, 1, 1]


def str_of(value):
    return str(value)


def test_ctrl_c_lets_the_running_row_finish_and_the_same_call_resumes(capsys):
    calls, interrupted = [], threading.Event()

    async def slow(n):
        calls.append(n)
        if n == 1:
            os.kill(os.getpid(), signal.SIGINT)
            await asyncio.to_thread(interrupted.wait, 60)
        return n

    def interrupt(*_):
        interrupted.set()
        raise KeyboardInterrupt

    rows, before = [{"n": n} for n in range(4)], signal.signal(signal.SIGINT, interrupt)
    try:
        with pytest.raises(KeyboardInterrupt):
            wsaios.map(rows, handler=slow, running=1)
    finally:
        signal.signal(signal.SIGINT, before)
    assert "the same call resumes" in capsys.readouterr().err
    assert [row["result"] for row in run(rows, slow)] == sorted(calls) == [0, 1, 2, 3]


async def test_it_works_inside_an_event_loop_and_says_what_to_do_beside_a_scheduler():
    assert run([{"n": 1}], picky)[0]["result"] == 10
    async with wsaios.Scheduler():
        with pytest.raises(LedgerOwned, match=r"scheduler\.map"):
            await asyncio.to_thread(run, [{"n": 1}], picky)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_scheduler_runs_a_given_function_in_the_given_lane():
    async with wsaios.Scheduler() as scheduler:
        out = await scheduler.map([{"s": "a b"}], handler=string.capwords, lane="process", quiet=True)
        (task,) = await scheduler.tasks()
    assert (out[0]["result"], task.lane) == ("A B", "process")


def test_a_second_call_says_where_its_results_are(capsys):
    rows = wsaios.map([{"n": 1, "result": "old"}], handler=lambda n: 2 * n)
    assert (rows[0]["result"], rows[0]["result_result"]) == ("old", 2)
    assert "the new results are in 'result_result'" in capsys.readouterr().err


def test_into_does_not_clear_a_column_of_the_user():
    with pytest.raises(InvalidInput, match=r"would also replace .*car_model"):
        run([{"n": 1, "car_model": "Golf"}], lambda n: n, into="car")


def test_into_names_the_fields_that_an_earlier_call_left(capsys):
    rows = [{"n": 1, "out": {"mood": "good"}, "out_mood": "good", "out_note": "mine", "out_error": None}]
    assert run(rows, lambda n: n, into="out")[0]["out_mood"] == "good"
    warning = capsys.readouterr().err
    assert "out_mood" in warning
    assert "out_note" not in warning


def test_into_replaces_the_columns_of_an_earlier_call():
    rows = [{"n": 1, "twice_error": None, "twice_truncated": True}]
    for factor in (2, 3):
        rows = run(rows, lambda n, factor=factor: factor * n, into="twice")
    assert rows == [{"n": 1, "twice": 3, "twice_error": None, "twice_truncated": None}]
    with pytest.raises(InvalidInput, match="would be given its own results"):
        run(rows, lambda n: n, into="n")


def test_into_result_names_the_columns_that_a_call_without_into_has_left(capsys):
    rows = run([{"n": 1}], lambda n: n)
    run(rows, lambda n: -n, into="result")
    assert "does not write 'error'" in capsys.readouterr().err


async def vector(n):
    if n == 2:
        raise wsaios.GiveUp("not two")
    return [n + at / 7 for at in range(100)]


@pytest.mark.parametrize("make", [pl.DataFrame, pa.table], ids=["polars", "arrow"])
def test_vectors_become_an_exact_list_column_of_doubles(make):
    out = pl.DataFrame(run(make({"n": range(150)}), vector))
    assert out["result"].dtype == pl.List(pl.Float64)
    assert out["result"].to_list() == [None if n == 2 else [n + at / 7 for at in range(100)] for n in range(150)]


def test_vectors_among_other_results_stay_json():
    async def mixed(n):
        return [0.5] * 100 if n else "none"

    assert run(pl.DataFrame({"n": [0, 1]}), mixed)["result"].to_list() == ['"none"', f"[{','.join(['0.5'] * 100)}]"]


@pytest.mark.slow
def test_vectors_are_not_all_held_as_python_floats():
    async def wide(n):
        return [n + 0.5] * 1000

    def peak_bytes(rows):
        tracemalloc.start()
        try:
            run(pl.DataFrame({"n": range(rows)}), wide, ledger=f"{rows}.db")
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    peak_bytes(2)  # the first call imports modules, which would count too
    # A Python float in a list takes 32 bytes, an array 8, and its JSON text about 6.
    assert peak_bytes(300) / 300 < 1000 * 32


class Hashes:
    def embed(self, inputs):
        return [[int(given.text), 1] for given in inputs]


@pytest.mark.parametrize("number, kind", [(-128, pl.Array(pl.Float32, 2)), (2**24 + 1, pl.List(pl.Int64))])
def test_the_integers_of_an_embedding_model_are_never_rounded(tmp_path, number, kind):
    (tmp_path / "wsaios.toml").write_text(f'[models.m]\nbackend = "{__name__}:Hashes"\napi = "embeddings"\n')
    result = wsaios.map(pl.DataFrame({"n": [number]}), model="m", prompt="{n}", quiet=True)["result"]
    assert (result.to_list(), result.dtype) == ([[number, 1]], kind)

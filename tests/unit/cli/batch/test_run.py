"""The last lines of a run."""

from msgspec.structs import replace

from tests.unit.batches.bench import request_with
from wsaios.batches.results.error_counts import ErrorCount
from wsaios.batches.run.summary import Summary
from wsaios.cli.batch.run import summary_lines

IN = request_with(source="in.csv", out="out.jsonl")
DONE = Summary(
    id="batch_1",
    finished=True,
    rows=1200,
    succeeded=1200,
    failed=0,
    cancelled=0,
    expired=0,
    lost=0,
    ran=1200,
    seconds=2.0,
    out="/x/r.jsonl",
    first_out="/x/r.jsonl",
    errors=None,
    ledger="sqlite:///wsaios.db",
)


def test_a_finished_batch() -> None:
    assert list(summary_lines(DONE, IN)) == [
        "batch_1 of in.csv: 1,200 rows, 1,200 succeeded, 0 failed",
        "1,200 rows in 2.0 s (600 rows/s)",
        "results: /x/r.jsonl",
    ]


def test_a_batch_that_went_on_and_had_failures() -> None:
    summary = replace(DONE, succeeded=1190, failed=8, lost=2, ran=200, errors="/x/r.errors.jsonl")
    assert list(summary_lines(summary, IN)) == [
        "batch_1 of in.csv: 1,200 rows, 1,190 succeeded, 8 failed, 2 lost",
        "200 rows in 2.0 s (100 rows/s), 1,000 finished earlier",
        "results: /x/r.jsonl",
        "errors:  /x/r.errors.jsonl",
        "to run them again: repeat the command with --retry-failed",
    ]


def test_what_continues_with_a_fresh_batch_is_the_command_without_fresh() -> None:
    fresh = replace(IN, fresh=True)
    assert (
        list(summary_lines(replace(DONE, finished=False), fresh))[-1]
        == "run the same command again without --fresh (which pays again) to resume"
    )
    assert list(summary_lines(replace(DONE, failed=1), fresh))[-1].endswith(
        "--retry-failed without --fresh (which pays again)"
    )


def test_a_batch_that_was_finished_before() -> None:
    assert (
        list(summary_lines(replace(DONE, ran=0), IN))[1]
        == "the batch had already finished; nothing was run (--fresh asks again and pays again)"
    )


def test_one_row_is_a_row() -> None:
    summary = replace(DONE, rows=1, succeeded=1, ran=1, seconds=0.5)
    assert list(summary_lines(summary, IN))[:2] == [
        "batch_1 of in.csv: 1 row, 1 succeeded, 0 failed",
        "1 row in 0.5 s (2.0 rows/s)",
    ]


def test_a_batch_that_was_stopped() -> None:
    summary = replace(DONE, finished=False, succeeded=100, ran=100)
    assert list(summary_lines(summary, IN)) == [
        "batch_1 of in.csv stopped: 100 succeeded, 0 failed, 1,100 to go of 1,200 rows",
        "run the same command again to resume",
    ]


def test_one_that_was_stopped_before_it_was_accepted() -> None:
    summary = replace(DONE, id=None, finished=False, succeeded=0, ran=0)
    assert next(summary_lines(summary, IN)) == "in.csv stopped: 0 succeeded, 0 failed, 1,200 to go of 1,200 rows"


def test_rows_that_a_queue_gave_up_are_not_said_to_come_back_by_a_replay() -> None:
    dropping = replace(IN, then=("work:next",), overflow="drop_oldest")
    assert "--retry-failed" not in list(summary_lines(replace(DONE, cancelled=9), dropping))[-1]
    assert "--retry-failed" in list(summary_lines(replace(DONE, cancelled=9, failed=1), dropping))[-1]


def test_the_most_frequent_errors_follow_the_counts() -> None:
    errors = (ErrorCount("KeyError", "'text'", 1100), ErrorCount("TimeoutError", "", 1))
    summary = replace(DONE, succeeded=90, failed=1110, top_errors=errors)
    expected = ["  1,100 rows: KeyError: 'text'", "  1 row: TimeoutError", "  9 rows: other errors"]
    assert list(summary_lines(summary, IN))[1:4] == expected
    assert list(summary_lines(replace(summary, finished=False), IN))[1:4] == expected

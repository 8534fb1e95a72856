"""A batch whose provider fails, in simulated time."""

import pytest
from msgspec.structs import replace

from tests.unit.scheduler.core.dispatch.model_job import CALL_US, MODEL, SLOTS, Job
from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.ids import IdRange
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.tasks.retry import OVERLOADS_AN_ATTEMPT
from wsaios.kernel.tasks.task import NewTask, Options
from wsaios.scheduler.core.dispatch.outages.breakers import ACCOUNT_PROBES, OPENING_FAILURES
from wsaios.scheduler.core.dispatch.outages.first_rows import FIRST_ROWS

FAULTS = pytest.mark.parametrize("cause", [Cause.OUTAGE, Cause.ACCOUNT], ids=["outage", "account"])


@pytest.mark.parametrize("size", [1, 8])
@pytest.mark.parametrize("begins_s", [0, 0.25])
def test_no_row_fails_in_an_outage_and_only_probes_are_sent(size, begins_s):
    job = Job(200, size=size, options=Options(max_attempts=1))
    job.run(lambda _: Cause.OUTAGE if begins_s < job.seconds < 120 else None)
    assert job.ended == {"succeeded": 200}
    assert job.calls.total() < 200 + SLOTS * size + 40


def test_an_outage_near_the_end_fails_no_row_although_probes_try_them_all():
    job = Job(20)
    job.run(lambda _: Cause.OUTAGE if 0.25 < job.seconds < 300 else None)
    assert job.ended == {"succeeded": 20}


def test_repeated_outages_fail_no_row():
    job = Job(400)
    job.run(lambda _: Cause.OUTAGE if job.seconds % 10 > 2 else None)
    assert job.ended == {"succeeded": 400}


def test_a_long_outage_stops_the_batch_and_the_next_run_finishes_it():
    job = Job(50, timeout_s=60)
    job.run(lambda _: Cause.OUTAGE if job.seconds > 0.25 else None)
    assert job.stop.reason == "outage"
    assert 60 < job.stopped_s < 61
    assert job.ended == {"succeeded": 2 * SLOTS}
    job.restart()
    assert not job.works
    job.act("resume")
    job.run(lambda _: None)
    assert job.ended == {"succeeded": 50}


def test_an_account_error_stops_the_batch_and_leaves_the_other_rows_untried():
    job = Job(100, options=Options(max_attempts=1))
    job.run(lambda _: Cause.ACCOUNT)
    assert job.stop == Stop("account", "Error: from the provider")
    assert job.calls.total() == max(SLOTS, OPENING_FAILURES) + ACCOUNT_PROBES
    assert not job.ended
    job.restart()
    assert not job.works
    job.act("resume")
    job.run(lambda _: None)
    assert job.ended == {"succeeded": 100}


def test_credit_that_runs_out_in_the_last_round_fails_no_row():
    job = Job(SLOTS)
    job.run(lambda row: Cause.ACCOUNT if row >= 2 else None)
    assert (job.stop.reason, job.ended) == ("account", {"succeeded": 2})


@pytest.mark.parametrize("cause, size", [(Cause.OUTAGE, 1), (Cause.OUTAGE, 8), (Cause.ACCOUNT, 1)])
@pytest.mark.parametrize(
    "bad", [{0}, {99}, {10, 11, 12, 13, 14}, set(range(0, 90, 7))], ids=["first", "last", "adjacent", "spread"]
)
def test_rows_that_always_fail_do_so_in_the_end_and_the_others_succeed(cause, bad, size):
    job = Job(100, size=size)
    job.run(lambda row: cause if row in bad else None)
    assert job.stop is None
    assert job.ended == {"succeeded": 100 - len(bad), "failed": len(bad)}


@pytest.mark.parametrize("bad", [0, 99])
def test_a_micro_batch_is_split_to_find_the_one_row_that_is_forbidden(bad):
    job = Job(100, size=8)
    job.run(lambda row: Cause.ACCOUNT if row == bad else None)
    assert job.ended == {"succeeded": 99, "failed": 1}


@FAULTS
def test_at_most_once_rows_are_not_repeated_and_the_others_are_spared(cause):
    job = Job(100, timeout_s=5, options=Options(delivery="at_most_once"))
    job.run(lambda _: cause)
    assert job.stop.reason == cause.name.lower()
    assert set(job.calls.values()) == {1}
    assert job.ended["failed"] == len(job.calls) < 15


@FAULTS
def test_one_failing_worker_does_not_use_up_the_at_most_once_rows(cause):
    class OnFailingWorker(Job):
        def call(self, work, answer):
            return [replace(report, worker_avoided=True) for report in super().call(work, answer)]

    job = OnFailingWorker(100, timeout_s=5, options=Options(delivery="at_most_once"))
    job.run(lambda _: cause)
    assert job.ended["failed"] < 15
    assert job.stop.reason == cause.name.lower()


@FAULTS
def test_without_a_timeout_these_are_ordinary_failures(cause):
    job = Job(10, timeout_s=None)
    job.run(lambda _: cause)
    assert (job.ended, set(job.calls.values())) == ({"failed": 10}, {3})


def test_an_overload_uses_no_attempt_in_a_protected_batch():
    job = Job(1, timeout_s=3000, options=Options(max_attempts=1))
    job.run(lambda row: Cause.OVERLOAD if job.calls[row] < 3 * OVERLOADS_AN_ATTEMPT else None)
    assert job.ended == {"succeeded": 1}


@pytest.mark.parametrize("rows", [1, 300])
def test_an_endless_overload_stops_the_batch_at_the_timeout(rows):
    job = Job(rows, timeout_s=20)
    job.run(lambda _: Cause.OVERLOAD)
    assert (job.stop.reason, job.ended) == ("outage", {})
    assert 20 < job.stopped_s < 21


def test_an_overload_that_lets_some_rows_through_does_not_stop_the_batch():
    job = Job(200, timeout_s=90)
    job.run(lambda _: Cause.OVERLOAD if job.seconds < 200 and job.calls.total() % 20 else None)
    assert (job.stop, job.ended) == (None, {"succeeded": 200})


def test_an_endless_overload_fails_any_other_task_soon():
    job = Job(1, timeout_s=None)
    job.run(lambda _: Cause.OVERLOAD)
    assert job.ended == {"failed": 1}
    assert job.calls[0] <= 3 * OVERLOADS_AN_ATTEMPT


def test_a_models_batch_holds_without_being_asked_to():
    job = Job(100, handler=MODEL)
    job.run(lambda _: Cause.OUTAGE if job.seconds < 500 else None)
    assert job.ended == {"succeeded": 100}


@FAULTS
def test_by_default_a_stop_fails_the_other_rows_without_calls_and_a_replay_runs_them(cause):
    job = Job(5000, handler=MODEL, slots=50, outage_timeout_s=5)
    job.run(lambda _: cause)
    assert (job.stop.reason, job.ended) == (cause.name.lower(), {"failed": 5000})
    assert job.calls.total() < 70
    job.act("replay")
    job.run(lambda _: None)
    assert (job.stop, job.ended) == (None, {"succeeded": 5000})


def test_rows_go_on_failing_without_calls_after_a_restart():
    job = Job(20, handler=MODEL)
    while job.stop is None:
        works, job.works = job.works, []
        job.now_us += CALL_US
        job.step(Reported(None, [end for work in works for end in job.call(work, lambda _: Cause.ACCOUNT)]))
    calls = job.calls.total()
    assert job.ended.total() < 20
    job.restart()
    job.run(lambda _: None)
    assert (job.ended, job.calls.total()) == ({"failed": 20}, calls)


def test_a_stop_concerns_only_its_own_batch():
    job = Job(20, handler=MODEL, on_stop="pause")
    job.add(30, NewTask(MODEL, b""))
    ((first, _),) = job.ledger.reads().batch(job.batch).ranges
    last = IdRange(first, 20).last
    job.run(lambda row: Cause.ACCOUNT if list(job.rows)[row] <= last else None)
    assert (job.stop.reason, job.ended) == ("account", {"succeeded": 30})


def test_the_time_of_a_pause_does_not_count_towards_the_timeout():
    job = Job(20, handler=MODEL, outage_timeout_s=30)

    def answer(_):
        if job.calls.total() == 2 * SLOTS:
            job.act("pause")
        return Cause.OUTAGE

    job.run(answer)
    job.now_us += 60_000_000
    job.act("resume")
    job.run(lambda _: None)
    assert job.ended == {"succeeded": 20}


def test_a_batch_stops_when_its_first_rows_are_all_refused_alike():
    job = Job(500, handler=MODEL, on_stop="pause")
    job.run(lambda _: Cause.REQUEST)
    assert job.stop == Stop("refused", "Error: from the provider")
    assert FIRST_ROWS <= job.calls.total() == job.ended["failed"] < FIRST_ROWS + SLOTS


def test_a_slow_answer_among_the_first_rows_prevents_that_stop():
    job = Job(200, handler=MODEL)
    slow = job.works.pop()
    job.run(lambda _: Cause.REQUEST)
    assert job.stop is None
    assert job.calls.total() < FIRST_ROWS + SLOTS
    job.step(Reported(None, job.call(slow, lambda _: None)))
    answered = job.rows[slow.attempts[0].task]
    job.run(lambda row: None if row == answered else Cause.REQUEST)
    assert (job.stop, job.ended) == (None, {"succeeded": 1, "failed": 199})


@pytest.mark.parametrize("options", [{"handler": MODEL, "hold": False}, {"handler": "ask"}])
def test_refused_rows_stop_neither_a_handlers_batch_nor_one_that_does_not_hold(options):
    job = Job(100, **options)
    job.run(lambda _: Cause.REQUEST)
    assert (job.stop, job.calls.total()) == (None, 100)

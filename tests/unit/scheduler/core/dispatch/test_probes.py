"""A model's batch whose rows begin to fail after a success, in simulated time."""

import pytest

from tests.unit.scheduler.core.dispatch.model_job import MODEL, SLOTS, Job
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.tasks.task import Options
from wsaios.scheduler.core.dispatch.outages.probes import PROBE_AFTER_ROWS


def fails_after(job, calls):
    return lambda _: Cause.REQUEST if job.calls.total() > calls else None


@pytest.mark.parametrize("rows", [20 + PROBE_AFTER_ROWS, 500])
def test_a_provider_that_fails_every_request_stops_the_batch_and_fails_no_row(rows):
    job = Job(rows, handler=MODEL, on_stop="pause")
    job.run(fails_after(job, 20))
    assert (job.stop.reason, job.ended, job.calls[0]) == ("failing", {"succeeded": 20}, 2)
    assert job.calls.total() <= 20 + PROBE_AFTER_ROWS + SLOTS
    job.restart()
    job.act("resume")
    job.run(lambda _: None)
    assert job.ended == {"succeeded": rows}


def test_a_resumed_batch_stops_again_while_the_provider_still_fails():
    job = Job(500, handler=MODEL, on_stop="pause")
    job.run(fails_after(job, 20))
    job.restart()
    job.act("resume")
    job.run(lambda _: Cause.REQUEST)
    assert (job.stop.reason, job.ended, job.calls[0]) == ("failing", {"succeeded": 20}, 3)


def test_a_stop_that_fails_the_remaining_rows_calls_none_of_them():
    job = Job(500, handler=MODEL)
    job.run(fails_after(job, 20))
    assert (job.stop.reason, job.ended) == ("failing", {"succeeded": 20, "failed": 480})
    assert job.calls.total() <= 20 + PROBE_AFTER_ROWS + SLOTS


def test_rows_that_are_at_fault_fail_once_and_each_probe_needs_twice_as_many():
    job = Job(820, handler=MODEL, on_stop="pause")
    job.run(lambda row: Cause.REQUEST if row >= 20 else None)
    # Probes follow 50, 100, 200 and 400 further rows.
    assert (job.stop, job.ended, job.calls[0]) == (None, {"succeeded": 20, "failed": 800}, 5)
    assert job.calls.total() == 820 + 4


def test_failures_between_successes_cost_no_probe():
    job = Job(1000, handler=MODEL)
    job.run(lambda row: Cause.REQUEST if row % 10 else None)
    assert (job.stop, job.calls.total()) == (None, 1000)


def test_a_slow_answer_from_before_the_failures_does_not_clear_the_provider():
    job = Job(500, handler=MODEL, on_stop="pause")
    slow = job.works.pop()
    job.run(fails_after(job, 21))
    job.step(Reported(None, job.call(slow, lambda _: None)))
    job.run(lambda _: Cause.REQUEST)
    assert (job.stop.reason, job.ended) == ("failing", {"succeeded": 22})


def test_a_probe_that_meets_an_overload_is_sent_again():
    job = Job(500, handler=MODEL, on_stop="pause")
    answer = fails_after(job, 20)
    job.run(lambda row: Cause.OVERLOAD if row == 0 and job.calls[0] == 2 else answer(row))
    assert (job.stop.reason, job.ended, job.calls[0]) == ("failing", {"succeeded": 20}, 3)


@pytest.mark.parametrize("options", [{"hold": False}, {"options": Options(delivery="at_most_once")}])
def test_no_probe_is_sent_for_a_batch_that_keeps_going_or_may_not_repeat_a_request(options):
    job = Job(200, handler=MODEL, **options)
    job.run(fails_after(job, 20))
    assert (job.stop, job.calls.total()) == (None, 200)


def test_a_batch_that_is_cancelled_during_its_probe_stays_cancelled():
    job = Job(500, handler=MODEL, on_stop="pause")

    def answer(row):
        if job.calls[0] == 2:
            job.act("cancel")
        return fails_after(job, 20)(row)

    job.run(answer)
    assert (job.stop, job.ended.total()) == (None, 500)


@pytest.mark.parametrize("timeout_s", [8, 600])
def test_last_rows_that_look_like_an_outage_fail_once_an_earlier_request_has_succeeded_again(timeout_s):
    job = Job(20, handler=MODEL, on_stop="pause", outage_timeout_s=timeout_s)
    job.run(lambda row: Cause.OUTAGE if row >= 14 else None)
    assert (job.stop, job.ended, job.calls[0]) == (None, {"succeeded": 14, "failed": 6}, 2)


def test_an_outage_that_ends_with_that_probe_fails_no_row():
    job = Job(20, handler=MODEL, on_stop="pause", options=Options(max_attempts=1))
    job.run(lambda row: Cause.OUTAGE if row >= 14 and job.calls[0] < 2 else None)
    assert (job.stop, job.ended) == (None, {"succeeded": 20})


@pytest.mark.parametrize("rows, probes", [(20, 1), (500, 0)])
def test_a_real_outage_stops_the_batch_and_is_probed_only_if_all_rows_were_tried(rows, probes):
    job = Job(rows, handler=MODEL, on_stop="pause", outage_timeout_s=30)
    job.run(lambda _: Cause.OUTAGE if job.calls.total() > 14 else None)
    assert (job.stop.reason, job.ended, job.calls[0]) == ("outage", {"succeeded": 14}, 1 + probes)
    assert job.stopped_s < 32


def test_a_probe_without_a_response_does_not_prevent_the_stop():
    class Hanging(Job):
        def call(self, work, answer):
            return [] if work.attempts[0].fresh else super().call(work, answer)

    job = Hanging(20, handler=MODEL, on_stop="pause", outage_timeout_s=30)
    job.run(lambda row: Cause.OUTAGE if row >= 14 else None)
    assert (job.stop.reason, job.ended) == ("outage", {"succeeded": 14})


def test_a_function_is_never_called_again_as_a_probe():
    job = Job(20, timeout_s=30)
    job.run(lambda row: Cause.OUTAGE if row >= 14 else None)
    assert (job.stop.reason, job.calls[0]) == ("outage", 1)

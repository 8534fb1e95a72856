"""The calls of a model with `outage_timeout_s`, in simulated time."""

import pytest

from tests.unit.scheduler.core.dispatch.model_job import MODEL, SLOTS, Job
from tests.unit.scheduler.rig import NOW_US
from wsaios.kernel.costs.accounts import Lineage
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.events import Act, Reported, Scope
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options

TIMEOUT_S = 1000
FAULTS = pytest.mark.parametrize("cause", [Cause.OUTAGE, Cause.OVERLOAD, Cause.ACCOUNT], ids=lambda cause: cause.name)


def with_setting(size=1):
    job = Job(0, handler=MODEL)
    job.specs = [LaneSpec("default", SLOTS), HandlerSpec(MODEL, "default", size, outage_timeout_s=TIMEOUT_S)]
    job.restart()
    return job


def call(**fields):
    return NewTask(MODEL, b"{}", **{"options": Options(max_attempts=1)} | fields)


def fail_once(job):
    job.step(Reported(None, job.call(job.works.pop(), lambda _: Cause.ACCOUNT)))


@FAULTS
@pytest.mark.parametrize("size", [1, 8])
def test_single_tasks_use_no_attempt_and_the_log_names_the_cause_once(cause, size):
    job = with_setting(size)
    job.submit(*(call() for _ in range(12)))
    job.run(lambda _: cause if job.seconds < 500 else None)
    assert job.ended == {"succeeded": 12}
    assert [(fields["model"], fields["reason"]) for _, fields in job.warnings] == [(MODEL, "Error: from the provider")]


@FAULTS
@pytest.mark.parametrize("hold", [True, False])
def test_a_batch_that_other_work_has_started_outlasts_its_own_timeout(cause, hold):
    job = with_setting()
    job.batch = job.add(10, call(lineage=Lineage((encode(1, "run"),))), hold=hold)
    job.run(lambda _: cause if job.seconds < 900 else None)
    assert (job.stop, job.ended) == (None, {"succeeded": 10})


def test_a_users_own_batch_still_stops_for_an_account_error():
    job = with_setting()
    job.batch = job.add(20, call())
    job.run(lambda _: Cause.ACCOUNT)
    assert job.stop.reason == "account"
    assert job.stopped_s < 10


@pytest.mark.parametrize("cause, delivery", [(Cause.ACCOUNT, "at_most_once"), (Cause.REQUEST, "at_least_once")])
def test_an_at_most_once_task_and_a_refused_request_do_not_wait(cause, delivery):
    job = with_setting()
    job.submit(call(options=Options(delivery=delivery)))
    job.run(lambda _: cause)
    assert (job.ended, job.calls.total(), job.warnings) == ({"failed": 1}, 1, [])


def test_a_bad_input_fails_at_the_timeout_and_the_rest_of_its_micro_batch_succeeds():
    job = with_setting(size=8)
    job.submit(*(call() for _ in range(8)))
    job.run(lambda row: Cause.OUTAGE if row == 3 or job.seconds > 100 else None)
    assert job.ended == {"succeeded": 7, "failed": 1}
    assert TIMEOUT_S < job.seconds < TIMEOUT_S + 1


def test_the_wait_continues_after_a_kill_and_begins_again_with_a_replay():
    job = with_setting()
    [task] = job.submit(call())
    fail_once(job)
    job.now_us += 600_000_000
    job.restart()
    job.run(lambda _: Cause.ACCOUNT)
    assert (job.ended, round(job.seconds)) == ({"failed": 1}, TIMEOUT_S)
    job.ask(lambda token: Act(token, "replay", Scope("task", task)))
    job.run(lambda _: Cause.ACCOUNT if job.seconds < 1.5 * TIMEOUT_S else None)
    assert job.ended == {"succeeded": 1}


def test_a_deadline_ends_the_wait():
    job = with_setting()
    job.submit(call(deadline_us=NOW_US + 50_000_000))
    job.run(lambda _: Cause.OUTAGE)
    assert (job.ended, round(job.seconds)) == ({"failed": 1}, 50)


def test_a_cancellation_ends_the_wait():
    job = with_setting()
    [task] = job.submit(call())
    fail_once(job)
    job.ask(lambda token: Act(token, "cancel", Scope("task", task)))
    job.run(lambda _: None)
    assert (job.ended, job.calls.total()) == ({"cancelled": 1}, 1)

"""Tasks that ask for labels or resources which the live workers of their lane lack."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Returned
from wsaios.kernel.ports.events import Act, LaneRegistered, OpenBatch, Reported, Scope, SealBatch, SetLimits, StageRows
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import Limit, amounts
from wsaios.kernel.tasks.task import Batch, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.service.inspection.explain import missing_handlers_and_lanes, missing_resources


def workers(slots=1, **resources):
    return LaneRegistered(LaneSpec("remote", slots, resources=resources), frozenset({"echo"}))


def task(gpus, **fields):
    return NewTask("echo", b"{}", options=Options(resources=amounts({"gpu": gpus})), **fields)


def singles(rig, new, count):
    rig.submit(*(task(1, expires_us=new.expires_us) for _ in range(count)))


def batch(rig, new, count):
    number = rig.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    rig.ask(lambda token: StageRows(token, number, new, [b"{}"] * count))
    rig.ask(lambda token: SealBatch(token, number))


def give_back(rig):
    (work,) = rig.works
    (attempt,) = work.attempts
    rig.works.clear()
    rig.step(Reported(None, [Returned(attempt.task, attempt.fence, "no GPU", lacks_resources=True)]))


def ended_states(rig):
    return [outcome.state for outcome in rig.ledger.tables.outcomes.values()]


@pytest.fixture
def rig():
    return Rig((LaneSpec("remote", 0), HandlerSpec("echo", "remote")))


@pytest.mark.parametrize("submit", [singles, batch])
def test_one_task_is_tried_for_all_with_its_demand_until_the_workers_change(rig, submit):
    rig.step(workers())
    submit(rig, task(1), 5000)
    (plain,) = rig.submit(NewTask("echo", b"{}"))
    give_back(rig)
    assert [work.attempts[0].task for work in rig.works] == [plain]
    rig.now_us += 3_600_000_000
    rig.end()
    assert not rig.works
    assert len(missing_resources(rig.core)) == 1
    assert not missing_handlers_and_lanes(rig.core)
    rig.step(workers(5000, gpu=5000))
    rig.end()
    assert ended_states(rig) == [State.SUCCEEDED] * 5001
    assert not missing_resources(rig.core)


@pytest.mark.parametrize("submit", [singles, batch])
def test_tasks_expire_while_they_wait_for_a_worker(rig, submit):
    submit(rig, task(1, expires_us=rig.now_us + 60_000_000), 3)
    for _ in range(40):
        rig.step(workers())
        give_back(rig)
    rig.now_us += 61_000_000
    rig.step()
    assert ended_states(rig) == [State.EXPIRED] * 3
    assert not missing_resources(rig.core)


@pytest.mark.parametrize("restarts", [False, True])
def test_paused_tasks_resume_when_a_large_enough_worker_joins(rig, restarts):
    rig.step(workers(gpu=1))
    ids = rig.submit(*(task(2) for _ in range(600)))
    (huge,) = rig.submit(task(2000))
    if restarts:
        rig.restart()
    rig.step(workers(2, gpu=1))
    assert not rig.works
    rig.step(workers(600, gpu=1200))
    assert [work.attempts[0].task for work in rig.works] == ids
    rig.end()
    rig.step(workers(gpu=2000))
    assert [work.attempts[0].task for work in rig.works] == [huge]


def test_a_pause_by_a_person_outlasts_a_new_worker(rig):
    rig.step(workers(gpu=1))
    paused, other = rig.submit(task(2), task(2))
    assert rig.ask(lambda token: Act(token, "pause", Scope("task", paused))) == State.PAUSED
    rig.step(workers(2, gpu=4))
    assert [work.attempts[0].task for work in rig.works] == [other]


@pytest.mark.parametrize("name", ["lane:remote", "handler:echo"])
def test_a_pause_by_a_limit_outlasts_a_new_worker(rig, name):
    rig.step(workers(gpu=2), SetLimits(None, [Limit(name, {"gpu": 1})]))
    other, _ = rig.submit(task(3), task(2))
    rig.step(SetLimits(None, [Limit(name)]), workers(2, gpu=8))
    assert [work.attempts[0].task for work in rig.works] == ([other] if name == "handler:echo" else [])

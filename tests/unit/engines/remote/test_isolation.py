"""Calls whose workers have died get fewer neighbours, and only calls that may have caused a death are blamed."""

import asyncio

import pytest

from tests.polling import eventually
from tests.unit.engines.remote.lanes import Lane, ended
from tests.unit.engines.remote.members import call, member
from tests.unit.scheduler.rig import Rig
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.local.tracker import silent
from wsaios.engines.remote.calls import Calls
from wsaios.engines.remote.engine import Leadership
from wsaios.engines.remote.messages import Codec, Command
from wsaios.engines.remote.stalls import OVERRUN_S, stall_notice
from wsaios.kernel.ports.engine import AttemptRef, SlotReleased, WorkerLost
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask


@pytest.mark.parametrize("slots, deaths, most", [(4, 1, 4), (4, 2, 1), (100, 2, 12), (100, 3, 1), (1000, 3, 15)])
def test_each_death_from_the_second_leaves_a_call_fewer_neighbours(slots, deaths, most):
    worker, calls = member(slots), Calls()
    calls.add(call(0, deaths)).assign(worker)
    while worker.capacity.has_room(work := call(worker.capacity.busy)):
        calls.add(work).assign(worker)
    assert worker.capacity.busy == most


def test_an_isolated_call_that_waits_lets_its_subtask_run_and_is_not_blamed_for_it():
    worker, calls = member(4), Calls()
    calls.add(call(1, 2)).assign(worker)
    calls.apply(worker, SlotReleased(1, 1))
    assert worker.capacity.has_room(call(2, 2))
    calls.add(call(2, 2)).assign(worker)
    assert [(each.held, each.blameless) for each in calls.abandon(worker, "gone")] == [
        ([(2, 1)], False),
        ([(1, 1)], True),
    ]


def test_a_worker_that_is_killed_while_it_drains_blames_no_call():
    worker, calls = member(4), Calls()
    calls.add(call(1)).assign(worker)
    worker.draining = True
    assert [each.blameless for each in calls.abandon(worker, "gone")] == [True]


async def test_later_calls_do_not_overtake_an_isolated_call_that_waits_for_its_worker():
    async with Lane() as lane:
        owner = await lane.owner(Leadership("ledger"))
        await owner.submit([call(1)])
        await owner.submit([call(2, 2)])
        await owner.submit([call(3)])
        assert owner.workers()[0].running == 1
        lane.gate.set()
        assert await owner.drain(60)
        assert (list(lane.runs), ended(owner)) == ([1, 2, 3], [1, 2, 3])


def test_any_number_of_clean_stops_leaves_a_task_unharmed():
    rig = Rig([LaneSpec("default", 1), HandlerSpec("h", "default")])
    (task,) = rig.submit(NewTask("h", b"{}"))
    for _ in range(10):
        (attempt,) = rig.works.pop().attempts
        rig.step(Reported(None, [WorkerLost([AttemptRef(task, attempt.fence)], blameless=True, remote=True)]))
    body = rig.core.table.tasks[task].body
    assert (body.attempts, body.losses, body.worker_deaths) == (1, 0, 0)
    rig.end()
    assert rig.ledger.tables.outcomes[task].state == State.SUCCEEDED


async def test_a_stalled_worker_is_lost_only_once_its_calls_are_far_past_their_timeouts():
    async with Lane() as lane:
        lane.wire.connected = False
        config = RemoteLane("celery", heartbeat_s=0.01, missed_heartbeats=10, adopt_s=60)
        owner = await lane.owner(Leadership("ledger"), config=config)
        work = call(1)
        work.timeout_s = 600
        await owner.submit([work])
        await eventually(lambda: lane.runs)
        lane.wire.faults, lane.wire.connected = 1.0, True

        async def stall(stalled_s):
            for _ in range(20):
                lane.wire.receivers[None](Codec("lane", b"", Command, silent).encode(stall_notice("w", stalled_s)))
                await asyncio.sleep(0.01)

        await stall(600)
        assert not owner.reports
        async with asyncio.timeout(60):
            while not owner.reports:
                await stall(601 + OVERRUN_S)
        assert owner.reports[0].held == [(1, 1)]

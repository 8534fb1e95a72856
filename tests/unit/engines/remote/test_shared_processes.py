"""The lanes of one worker process share the blame for its death, and keep their suspects apart."""

import pytest

from tests.unit.engines.remote.members import call, member
from wsaios.engines.remote.calls import Calls
from wsaios.engines.remote.shared_processes import CLAIM_S, SUSPECT_DEATHS, SharedProcesses
from wsaios.kernel.ports.engine import SlotReleased


class Process:
    def __init__(self):
        self.now_s = 0.0
        self.shared = SharedProcesses(lambda: self.now_s)
        self.lanes = {lane: (member(100), Calls()) for lane in ("default", "thread")}
        for lane, (worker, calls) in self.lanes.items():
            self.shared.join(lane, worker, calls)

    def starts(self, lane, number, deaths=0):
        worker, calls = self.lanes[lane]
        waiting = calls.get((number, 1)) or calls.add(call(number, deaths))
        if not self.shared.admitting(lane, waiting, [worker.capacity]):
            return False
        waiting.assign(worker)
        self.shared.claim(lane, waiting, worker.id)
        return True


@pytest.mark.parametrize("busy, expected", [(["default", "thread"], [True, True]), (["default"], [False, True])])
def test_each_lane_learns_whether_another_was_running_calls(busy, expected):
    process = Process()
    for number, lane in enumerate(busy):
        assert process.starts(lane, number)
    assert [process.shared.leave(lane, "w") for lane in process.lanes] == expected


def test_a_long_suspect_holds_up_other_lanes_for_a_while_and_their_suspects_throughout():
    process = Process()
    assert process.starts("default", 1, SUSPECT_DEATHS)
    assert not process.starts("thread", 2)
    process.now_s = CLAIM_S
    assert process.starts("thread", 2)
    assert not process.starts("thread", 3, SUSPECT_DEATHS)
    assert process.starts("default", 4)


def test_a_suspect_waits_for_other_lanes_to_empty_and_longer_after_each_death():
    process = Process()
    assert process.starts("default", 1)
    assert not process.starts("thread", 2, SUSPECT_DEATHS + 1)
    process.now_s = CLAIM_S
    assert not process.starts("default", 3)
    assert not process.starts("thread", 2)
    process.now_s = 4 * CLAIM_S
    assert process.starts("thread", 2)


@pytest.mark.parametrize("wait", [{}, {"tenant_only": True}, {"to_models": True}])
def test_a_suspect_that_waits_lets_other_lanes_run(wait):
    process = Process()
    assert process.starts("thread", 1, SUSPECT_DEATHS)
    worker, calls = process.lanes["thread"]
    calls.apply(worker, SlotReleased(1, 1, **wait))
    assert worker.capacity.busy == bool(wait)
    assert process.starts("default", 2, SUSPECT_DEATHS)

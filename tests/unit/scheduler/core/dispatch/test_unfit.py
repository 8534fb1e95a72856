"""Tasks whose arguments fit no worker's version of their handler."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Returned
from wsaios.kernel.ports.events import LaneRegistered, Reported
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.service.inspection.explain import missing_handlers_and_lanes

LANE = LaneSpec("default", 500)


def give_back_all(rig):
    """Return every call as unfit until none is dispatched, and list their tasks."""
    tasks = []
    while rig.works:
        attempts = [attempt for work in rig.works for attempt in work.attempts]
        rig.works.clear()
        tasks += [attempt.task for attempt in attempts]
        assert len(set(tasks)) == len(tasks)
        rig.step(Reported(None, [Returned(attempt.task, attempt.fence, "no version") for attempt in attempts]))
    return tasks


@pytest.mark.parametrize("batch_size", [1, 4])
def test_each_is_tried_once_until_the_workers_of_its_lane_change(batch_size):
    rig = Rig((LANE, HandlerSpec("echo", "default", batch_size)))
    ids = rig.submit(*(NewTask("echo", b"{}") for _ in range(1200)))
    assert give_back_all(rig) == ids
    rig.now_us += 3_600_000_000
    rig.step(LaneRegistered(LaneSpec("other", 1)))
    assert not rig.works
    assert len(missing_handlers_and_lanes(rig.core)) == 1
    rig.step(LaneRegistered(LANE))
    assert give_back_all(rig) == ids
    rig.restart()
    assert give_back_all(rig) == ids


def test_one_that_has_never_run_expires():
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}", expires_us=rig.now_us + 60_000_000))
    assert give_back_all(rig) == [number]
    rig.now_us += 61_000_000
    rig.step()
    assert number not in rig.core.table.tasks
    assert missing_handlers_and_lanes(rig.core) == []

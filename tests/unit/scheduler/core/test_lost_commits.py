"""A core is rebuilt from a ledger that has lost its last commits."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Ended, Freed, Verdict
from wsaios.kernel.ports.events import Hold, Reported
from wsaios.kernel.tasks.task import NewTask


def test_a_task_does_not_get_the_fence_of_a_call_that_still_runs():
    rig = Rig()
    rig.step(Hold(held=True))
    (task,) = rig.submit(NewTask("echo", b"{}"))
    replica = rig.ledger.tables.snapshot()
    rig.step(Hold(held=False))
    rig.ledger.tables.restore(replica)
    rig.rebuild()
    rig.step()
    lost, current = (work.attempts[0].fence for work in rig.works)
    assert rig.cancels == [(task, lost)]
    rig.step(Reported(None, [Ended(task, lost, Verdict.CANCELLED), Ended(task, current, Verdict.SUCCEEDED, b"1")]))
    assert rig.ledger.tables.results[task].data == b"1"
    assert rig.core.executor.slots.taken() == 0


@pytest.mark.parametrize("has_returned", [False, True])
def test_a_task_whose_timeout_was_lost_runs_again(has_returned):
    rig = Rig()
    (task,) = rig.submit(NewTask("echo", b"{}"))
    fence = rig.works.pop().attempts[0].fence
    replica = rig.ledger.tables.snapshot()
    rig.step(Reported(None, [Ended(task, fence, Verdict.TIMED_OUT, freed=False)]))
    rig.ledger.tables.restore(replica)
    reports = [Freed(task, fence)] if has_returned else []
    rig.rebuild(reports=reports)
    rig.step(Reported(None, reports))
    rig.end()
    assert rig.ledger.tables.results[task].data == b"1"

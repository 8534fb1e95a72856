"""Reports that arrive after their attempt has timed out."""

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import NewTask


def test_an_attempt_that_timed_out_leaves_neither_its_result_nor_its_thinking():
    rig = Rig()
    (task,) = rig.submit(NewTask("echo", b"{}"))
    (attempt,) = rig.works.pop().attempts
    rig.step(Reported(None, [Ended(task, attempt.fence, Verdict.TIMED_OUT, freed=False)]))
    rig.step(Reported(None, [Ended(task, attempt.fence, Verdict.SUCCEEDED, b'"late"', thinking="late")]))
    assert rig.ledger.tables.live[task].state == State.RETRYING
    rig.now_us += 60_000_000
    rig.step()
    rig.end()
    ((outcome, result, _),), _ = rig.ledger.reads().ends([task])
    assert result == b"1"
    assert not outcome.body.thinking

"""What people say to work that is there."""

from tests.unit.scheduler.rig import SPECS, Rig
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import SEQUENCE_BITS, SLOTS
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, AdmitBatch, AdmitTasks, OpenBatch, Reported, Scope, SealBatch, StageRows
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, BatchState, LaneSpec, NewTask


def test_a_batch_that_ended_while_it_was_paused_starts_again_when_it_is_replayed() -> None:
    rig = Rig((*SPECS, LaneSpec("default", 2)))
    number = rig.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    rig.step(StageRows(None, number, NewTask("echo", b""), [b"{}"] * 3), SealBatch(None, number))
    failed, done, waiting = sorted(rig.ledger.tables.live)
    assert [work.attempts[0].task for work in rig.works] == [failed, done]

    ended = rig.works.pop().attempts[0]
    rig.step(
        Act(None, "pause", Scope("batch", number)),
        Reported(None, [Ended(ended.task, ended.fence, Verdict.SUCCEEDED, result=b"1")]),
    )
    rig.step(Act(None, "cancel", Scope("task", waiting)))
    assert [batch.id for batch in rig.end(Verdict.GIVEN_UP).batches] == [number]

    assert rig.ask(lambda token: Act(token, "replay", Scope("task", failed))) == State.READY
    assert [each.attempts[0].task for each in rig.works] == [failed]


def test_a_cancelled_task_runs_again_unless_it_waited_for_others() -> None:
    rig = Rig()
    (first,) = rig.submit(NewTask("echo", b"{}"))
    waits, told = rig.submit(*(NewTask("echo", b"{}", depends_on=(first,)) for _ in range(2)))
    rig.step(Act(None, "cancel", Scope("task", waits)))
    rig.step(Act(None, "cancel", Scope("task", first)))
    (late,) = rig.submit(NewTask("echo", b"{}", depends_on=(first,)))
    rig.works.clear()
    for number in (waits, told, late):
        rig.step(Act("asked", "replay", Scope("task", number)))
        refused = rig.replies["asked"]
        assert isinstance(refused, NotPossible)
        assert "submit it again" in str(refused)
    assert rig.ask(lambda token: Act(token, "replay", Scope("task", first))) == State.READY
    assert [each.attempts[0].task for each in rig.works] == [first]


def test_a_cancelled_task_that_is_replayed_waits_for_its_time() -> None:
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}", due_us=rig.now_us + 1000))
    rig.step(Act(None, "pause", Scope("task", number)))
    rig.step(Act(None, "cancel", Scope("task", number)))
    assert rig.ask(lambda token: Act(token, "replay", Scope("task", number))) == State.PENDING
    assert rig.works == []
    rig.now_us += 1000
    rig.step()
    assert [each.attempts[0].task for each in rig.works] == [number]


def test_a_cancelled_task_that_is_replayed_still_expires() -> None:
    rig = Rig((LaneSpec("default", 0), *SPECS[1:]))
    (number,) = rig.submit(NewTask("echo", b"{}", expires_us=rig.now_us + 1000))
    rig.step(Act(None, "cancel", Scope("task", number)))
    assert rig.ask(lambda token: Act(token, "replay", Scope("task", number))) == State.READY
    rig.now_us += 1000
    rig.step()
    assert rig.ledger.tables.outcomes[number].state == State.EXPIRED


def test_rows_that_a_client_left_run_when_their_batch_was_cancelled_and_replayed_before_they_came() -> None:
    rig = Rig()
    number = SLOTS << SEQUENCE_BITS
    head = Batch(number, BatchState.SEALED, "echo", "default", rig.now_us, rig.now_us, 2, ranges=[(number + 1, 2)])
    first, second = (NewTask("echo", b"{}", id=number + place) for place in (1, 2))
    rig.ledger.tables.intake.update(dict.fromkeys((1, 2, 3)))
    rig.step(AdmitBatch(None, 1, head))
    rig.step(AdmitTasks(None, 2, [first], rig.now_us, number))
    rig.step(Act(None, "cancel", Scope("batch", number)))
    assert rig.ask(lambda token: Act(token, "replay", Scope("batch", number))) == 1
    rig.works.clear()
    rig.step(AdmitTasks(None, 3, [second], rig.now_us, number))
    assert [each.attempts[0].task for each in rig.works] == [second.id]


def test_what_came_for_a_task_that_is_not_there_does_not_run_when_everything_is_replayed() -> None:
    rig = Rig()
    orphan = NewTask("echo", b"{}", id=SLOTS << SEQUENCE_BITS, depends_on=(1,))
    rig.ledger.tables.intake[1] = None
    rig.step(AdmitTasks(None, 1, [orphan], rig.now_us))
    assert rig.ledger.tables.outcomes[orphan.id].state == State.FAILED
    assert rig.ask(lambda token: Act(token, "replay", Scope("all"))) == 0
    assert rig.works == []

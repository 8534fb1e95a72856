"""A task that was in flight at several deaths of its owner runs with nothing beside it, in whatever core."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ids import encode
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.kernel.ports.engine import AttemptRef, Ended, SlotReleased, Verdict, Yielded
from wsaios.kernel.ports.events import Act, Hold, Reorder, Reported, Scope, SetLimits
from wsaios.kernel.ports.ledger import TaskView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import MILLION, Limit
from wsaios.kernel.tasks.retry import POISON_LOSSES, SUSPECT_DEATHS
from wsaios.kernel.tasks.task import Failure, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.dispatch.quarantine import TRIAL_US
from wsaios.scheduler.service.inspection.explain import parked

LANES = LaneSpec("default", 9), LaneSpec("side", 9), HandlerSpec("echo", "default"), HandlerSpec("chat", "side")


def suspect(concurrency_key: str = "") -> tuple[Rig, int]:
    """It was in flight at three deaths, and waits in a lane that is paused."""
    rig = Rig(LANES)
    (number,) = rig.submit(NewTask("echo", b"{}", concurrency_key=concurrency_key))
    rig.restart()
    rig.restart()
    rig.step(Act(None, "pause", Scope("lane", name="default")))
    rig.restart()
    return rig, number


def resume(rig: Rig) -> None:
    rig.step(Act(None, "resume", Scope("lane", name="default")))


def test_nothing_starts_beside_a_suspect_in_a_rebuilt_core_either() -> None:
    rig = Rig()
    (suspect,) = rig.submit(NewTask("echo", b"{}"))
    for _ in range(3):
        rig.restart()
    assert [work.attempts[0].task for work in rig.works] == [suspect]
    rig.submit(NewTask("echo", b"{}"))
    assert len(rig.works) == 1
    rig.rebuild()
    rig.submit(NewTask("echo", b"{}"))
    assert len(rig.works) == 1
    rig.end()
    assert len(rig.works) == 2


def test_a_suspect_fails_when_processes_crash_only_while_it_runs() -> None:
    rig = Rig()
    (suspect,) = rig.submit(NewTask("echo", b"{}"))
    for _ in range(3):
        rig.restart()
    assert [work.attempts[0].task for work in rig.works] == [suspect]
    (waits,) = rig.submit(NewTask("echo", b"{}"))
    assert len(rig.works) == 1
    for _ in range(2):
        rig.restart()
        # It died alone before: others go first, until it is known that this process lives.
        assert [work.attempts[0].task for work in rig.works] == [waits]
        rig.now_us = rig.core.wake_us() or 0
        rig.step()
        assert [work.attempts[0].task for work in rig.works] == [waits, suspect]
    rig.restart()
    assert [work.attempts[0].task for work in rig.works] == [waits]
    failure = rig.ledger.tables.outcomes[suspect].failure
    assert failure is not None
    assert failure.kind == "Poison"


def test_a_thousand_innocent_suspects_run_in_groups_that_double() -> None:
    rig = Rig()
    rig.submit(*[NewTask("echo", b"{}") for _ in range(1000)])
    for _ in range(SUSPECT_DEATHS):
        rig.restart()
    sizes = []
    while rig.works:
        sizes.append(len(rig.works))
        rig.end()
    assert sizes == [1, 2, 4, 8, 16, 32, 64, 128, 256, 489]


@pytest.mark.parametrize("place", [0, 1, 6, 200, 999])
def test_the_one_that_ends_its_owner_is_found_among_a_thousand(place: int) -> None:
    rig, deaths = Rig(), SUSPECT_DEATHS
    numbers = rig.submit(*[NewTask("echo", b"{}") for _ in range(1000)])
    for _ in range(SUSPECT_DEATHS):
        rig.restart()
    while numbers[place] not in rig.ledger.tables.outcomes:
        if any(work.attempts[0].task == numbers[place] for work in rig.works):
            deaths += 1
            rig.restart()
        elif rig.works:
            rig.end()
        else:
            rig.now_us = rig.core.wake_us() or 0
            rig.step()
    states = [rig.ledger.tables.outcomes[number].state for number in numbers]
    assert states.count(State.FAILED) == 1
    assert states[place] == State.FAILED
    # Ten halvings at most, and three deaths alone.
    assert deaths <= SUSPECT_DEATHS + 10 + POISON_LOSSES


def test_a_suspect_fails_although_another_that_awaits_tasks_is_present_at_each_crash() -> None:
    rig = Rig()
    parent, killer = rig.submit(NewTask("echo", b"{}"), NewTask("echo", b"{}"))
    for _ in range(SUSPECT_DEATHS):
        rig.restart()
    while killer not in rig.ledger.tables.outcomes:
        for work in [*rig.works]:
            (attempt,) = work.attempts
            if attempt.task == parent:
                rig.works.remove(work)
                rig.step(Reported(None, [SlotReleased(parent, attempt.fence)]))
        if any(work.attempts[0].task == killer for work in rig.works):
            rig.restart()
        elif (wake_us := rig.core.wake_us()) is not None:
            rig.now_us = wake_us
            rig.step()
    failure = rig.ledger.tables.outcomes[killer].failure
    assert failure is not None
    assert failure.kind == "Poison"
    assert parent not in rig.ledger.tables.outcomes


def test_a_suspect_that_awaits_others_is_cleared_when_it_has_run_long_enough() -> None:
    rig, number = suspect()
    resume(rig)
    for _ in range(10):
        rig.step(Reported(None, [SlotReleased(number, rig.core.table.tasks[number].fence)]))
        rig.now_us = rig.core.wake_us() or 0
        rig.step()
        rig.restart()
    assert rig.core.table.tasks[number].state == State.RUNNING


def test_a_suspect_that_crashes_after_awaiting_others_fails_and_no_other_task_does() -> None:
    rig = Rig()
    killer, innocent = rig.submit(NewTask("echo", b"{}"), NewTask("echo", b"{}"))
    for _ in range(SUSPECT_DEATHS):
        rig.restart()
    for _ in range(100):
        work = next((work for work in rig.works if work.attempts[0].task == killer), None)
        if work is not None:
            ref = killer, work.attempts[0].fence
            rig.step(Reported(None, [SlotReleased(*ref)]), Reported(None, [SlotReleased(*ref, back=True)]))
            rig.restart()
        elif killer in rig.ledger.tables.outcomes:
            break
        elif (wake_us := rig.core.wake_us()) is not None:
            rig.now_us = wake_us
            rig.step()
    assert [*rig.ledger.tables.outcomes] == [killer]
    assert rig.core.table.tasks[innocent].state in {State.READY, State.RUNNING}


def test_a_suspect_may_time_out_while_what_it_waits_for_cannot_start() -> None:
    rig, number = suspect()
    resume(rig)
    rig.submit(NewTask("chat", b"{}"))
    (work,) = rig.works
    assert work.attempts[0].task == number
    rig.end(Verdict.TIMED_OUT)
    # At once, with the same attempt, and beside what it may have waited for.
    assert sorted((work.handler, work.attempts[0].number) for work in rig.works) == [("chat", 1), ("echo", 1)]
    rig.end(Verdict.TIMED_OUT)
    assert rig.core.table.tasks[number].state == State.RETRYING


def test_no_task_fails_because_its_program_dies_at_every_start() -> None:
    rig = Rig()
    numbers = rig.submit(*[NewTask("echo", b"{}") for _ in range(3)])
    for _ in range(30):
        rig.now_us += 1_000_000
        rig.restart()
    assert all(rig.core.table.tasks[number].body.deaths <= SUSPECT_DEATHS + 1 for number in numbers)


def test_a_suspect_that_runs_alone_long_enough_is_cleared() -> None:
    rig, number = suspect()
    resume(rig)
    rig.submit(NewTask("chat", b"{}"))
    assert len(rig.works) == 1
    # The core itself asks for that time.
    assert rig.core.wake_us() == rig.now_us + TRIAL_US
    rig.now_us += TRIAL_US
    rig.step()
    assert [work.handler for work in rig.works] == ["echo", "chat"]
    for _ in range(2):
        rig.restart()
        assert len(rig.works) == 2
    assert rig.core.table.tasks[number].state == State.RUNNING


def test_a_suspect_waits_for_long_calls_only_while_they_may_be_the_cause() -> None:
    rig, _ = suspect()
    rig.submit(NewTask("chat", b"{}"))
    resume(rig)
    (waits,) = rig.submit(NewTask("chat", b"{}"))
    assert [work.handler for work in rig.works] == ["chat"]
    rig.now_us = rig.core.wake_us() or 0
    rig.step()
    assert [work.handler for work in rig.works] == ["chat", "echo"]
    rig.end()
    assert [work.attempts[0].task for work in rig.works] == [waits]


def test_a_crash_during_a_requested_stop_makes_no_task_a_suspect() -> None:
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}"))
    for _ in range(5):
        rig.step(Hold(held=True))
        rig.restart()
    assert rig.core.table.tasks[number].body.deaths == 0
    rig.restart()
    assert rig.core.table.tasks[number].body.deaths == 1


def test_other_tasks_start_while_a_suspect_waits_for_its_next_attempt() -> None:
    rig, number = suspect()
    resume(rig)
    (work,) = rig.works
    ref = AttemptRef(number, work.attempts[0].fence)
    refused = Ended(*ref, Verdict.RETRY_AFTER, failure=Failure("RetryAfter", ""), retry_after_s=60)
    rig.step(Reported(None, [refused]))
    for _ in range(3):
        rig.submit(NewTask("chat", b"{}"))
        rig.now_us += 60_000_000
        rig.step()
    # It has lived through an attempt: the next one is like any other.
    assert [work.handler for work in rig.works] == ["echo", "chat", "echo", "chat", "chat"]


def test_other_tasks_do_not_wait_for_a_suspect_that_its_limit_holds_back() -> None:
    rig, _ = suspect()
    rig.step(SetLimits(None, [Limit("handler:echo", {"tasks": 0})]))
    resume(rig)
    rig.submit(NewTask("chat", b"{}"))
    rig.submit(NewTask("chat", b"{}"))
    assert [work.handler for work in rig.works] == ["chat", "chat"]


def test_a_suspect_does_not_start_beside_a_call_that_awaits_others_and_holds_its_key() -> None:
    rig, _ = suspect("lock")
    rig.submit(NewTask("chat", b"{}", concurrency_key="lock"))
    (chat,) = rig.works
    rig.step(Reported(None, [SlotReleased(chat.attempts[0].task, chat.attempts[0].fence)]))
    resume(rig)
    assert rig.works == [chat]
    rig.end()
    assert [work.handler for work in rig.works] == ["echo"]


def test_tasks_that_wait_for_a_suspect_to_finish_say_so() -> None:
    rig, number = suspect()
    resume(rig)
    (waits,) = rig.submit(NewTask("chat", b"{}"))
    task = rig.core.table.tasks[waits]
    kept = parked(rig.core, TaskView(rig.core.table.shards[task.shard], task), task, rig.now_us)
    assert kept is not None
    assert kept[0] == "alone"
    assert encode(number) in kept[1]


def test_a_suspect_runs_alone_to_its_end_where_calls_yield() -> None:
    rig, _ = suspect()
    rig.step(Reorder(None, Ordering(Mlfq())))
    resume(rig)
    rig.submit(NewTask("chat", b"{}"))
    (work,) = rig.works
    ref = AttemptRef(work.attempts[0].task, work.attempts[0].fence)
    rig.now_us += 4000
    rig.step(Reported(None, [Yielded(*ref, used_up=True)]))
    assert rig.works == [work]
    assert [resumed.ref for resumed in rig.resumes] == [ref]


def test_other_tasks_do_not_wait_for_a_suspect_while_an_awaiting_call_holds_what_it_needs() -> None:
    rig, gpu = Rig(LANES), Options(resources=(("gpu", MILLION),))
    rig.submit(NewTask("echo", b"{}", options=gpu))
    rig.restart()
    rig.restart()
    rig.step(Act(None, "pause", Scope("lane", name="default")))
    rig.restart()
    rig.step(SetLimits(None, [Limit("tenant:*", {"gpu": 1})]))
    rig.submit(NewTask("chat", b"{}", options=gpu))
    (parent,) = rig.works
    rig.step(Reported(None, [SlotReleased(parent.attempts[0].task, parent.attempts[0].fence)]))
    rig.submit(NewTask("chat", b"{}"))
    resume(rig)
    rig.submit(NewTask("chat", b"{}"))
    assert len(rig.works) == 3


def test_a_suspect_that_now_needs_more_than_the_capacity_is_paused_and_says_so() -> None:
    rig = Rig(LANES)
    rig.step(SetLimits(None, [Limit("lane:default", {"gpu": 4.0})]))
    (number,) = rig.submit(NewTask("echo", b"{}", options=Options(resources=(("gpu", 3 * MILLION),))))
    rig.restart()
    rig.restart()
    rig.step(SetLimits(None, [Limit("lane:default", {"gpu": 2.0})]))
    rig.restart()
    task = rig.ledger.tables.live[number]
    assert (task.body.deaths, task.state) == (3, State.PAUSED)
    assert str(task.body.reason).startswith("asks for 3 gpu of limit 'lane:default', which has 2")


def test_a_suspect_that_crashed_alone_says_how_long_the_process_must_run_first() -> None:
    rig = Rig()
    (number,) = rig.submit(NewTask("echo", b"{}"))
    for _ in range(SUSPECT_DEATHS + 1):
        rig.restart()
    task = rig.core.table.tasks[number]
    kept = parked(rig.core, TaskView(rig.core.table.shards[task.shard], task), task, rig.now_us)
    assert kept is not None
    assert "it is held back for 30 s first" in kept[1]

"""What starts when, and when the core wants to be woken."""

from typing import Any

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import AttemptRef, Ended, Prefetch, Returned, Verdict, WorkerLost
from wsaios.kernel.ports.events import Act, Hold, Reported, Scope, SetLimits
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import Learn, Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options, Processes

SHORT = Prefetch("process", "short", 8)


def narrow() -> Rig:
    """Two slots, a handler whose calls are short, one whose calls are not, and one that must not be repeated."""
    once = HandlerSpec("once", "process", options=Options(delivery="at_most_once"))
    rows = HandlerSpec("rows", "process", 4, 0)
    return Rig([LaneSpec("process", 2), HandlerSpec("short", "process"), HandlerSpec("long", "process"), once, rows])


def started(rig: Rig) -> list[str]:
    return [work.handler for work in rig.works]


def test_what_is_held_does_not_ask_to_be_woken_for_a_micro_batch() -> None:
    rig = Rig()
    rig.submit(NewTask("vector", b"{}"))
    assert rig.step().wake_us == rig.now_us + 10_000

    assert rig.step(Hold(held=True)).wake_us is None
    rig.now_us += 20_000
    assert rig.step().wake_us is None

    rig.step(Hold(held=False))
    assert [work.handler for work in rig.works] == ["vector"]


def test_calls_known_to_be_short_are_prefetched_and_others_are_not() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    rig.submit(*[NewTask("long", b"{}")] * 5)
    assert started(rig) == ["long"] * 2

    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    rig.submit(*[NewTask("short", b"{}")] * 20)
    assert started(rig) == ["short"] * 10


def test_no_task_passes_a_higher_priority_one_that_has_no_slot() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    rig.submit(*[NewTask("long", b"{}", priority=9)] * 3, *[NewTask("short", b"{}")] * 5)
    assert started(rig) == ["long"] * 2

    attempt = rig.works.pop().attempts[0]
    rig.step(Reported(None, [Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1")]))
    assert started(rig) == ["long", "long", *["short"] * 5]


def test_at_most_once_tasks_are_not_prefetched() -> None:
    rig = narrow()
    rig.step(Reported(None, [Prefetch("process", "once", 8)]))
    rig.submit(*[NewTask("once", b"{}")] * 5)
    assert started(rig) == ["once"] * 2


@pytest.mark.parametrize("first", [1, 4])
def test_at_most_once_tasks_are_not_prefetched_behind_others_or_lost_with_them(first: int) -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    once = Options(delivery="at_most_once")
    ids = rig.submit(*[NewTask("short", b"{}")] * first, *[NewTask("short", b"{}", options=once)] * 5)
    assert [work.at_most_once for work in rig.works] == ([False, True] if first == 1 else [False] * 4)
    begun = {attempt.task for work in rig.works[:2] for attempt in work.attempts}

    rig.restart()
    lost = [task for task in ids if task not in rig.core.table.tasks]
    assert lost == [task for task in ids[first:] if task in begun]
    for _ in ids:
        rig.end()
    assert {rig.ledger.tables.outcomes[task].state for task in ids if task not in lost} == {State.SUCCEEDED}


def test_tasks_that_may_expire_are_not_prefetched_so_that_they_can_expire() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT, Prefetch("process", "rows", 8)]))
    soon = rig.now_us + 1_000
    ids = rig.submit(*[NewTask("short", b"{}")] * 3, *[NewTask("short", b"{}", expires_us=soon)] * 2)
    assert len(rig.works) == 3
    rig.now_us = soon
    rig.step()
    assert {rig.ledger.tables.outcomes[task].state for task in ids[3:]} == {State.EXPIRED}

    rig = narrow()
    rig.step(Reported(None, [Prefetch("process", "rows", 8)]))
    rig.submit(*[NewTask("rows", b"{}")] * 10, *[NewTask("rows", b"{}", expires_us=soon)] * 2)
    assert [len(work.attempts) for work in rig.works] == [4, 4, 2]


def test_prefetched_rows_count_one_by_one() -> None:
    rig = narrow()
    rig.step(Reported(None, [Prefetch("process", "rows", 8)]))
    rig.submit(*[NewTask("rows", b"{}")] * 100)
    assert [len(work.attempts) for work in rig.works] == [4] * 4


def test_prefetched_calls_can_be_cancelled_and_paused_like_running_ones() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    ids = rig.submit(*[NewTask("short", b"{}")] * 10)
    held = {work.attempts[0].task: work.attempts[0] for work in rig.works}
    assert list(held) == ids
    gone = []
    for act in (Act("1", "cancel", Scope("task", ids[8])), Act("2", "pause", Scope("task", ids[9]))):
        gone += rig.step(act).cancels
    assert gone == [AttemptRef(each, held[each].fence) for each in ids[8:]]

    rig.step(Act("pause", "pause", Scope("lane", name="process")))
    rig.step(Reported(None, [Ended(*ref, Verdict.CANCELLED) for ref in gone]))
    (later,) = rig.submit(NewTask("short", b"{}"))
    assert len(rig.works) == 10
    rig.step(Act("resume", "resume", Scope("lane", name="process")), Act("resume", "resume", Scope("task", ids[9])))
    assert {work.attempts[0].task for work in rig.works[10:]} == {ids[9], later}

    rig.end()
    assert not rig.core.table.tasks
    assert {rig.ledger.tables.outcomes[task].state for task in (*ids[:8], ids[9], later)} == {State.SUCCEEDED}


def test_the_loss_of_a_prefetched_call_counts_as_any_other() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT, Prefetch("process", "rows", 8)]))
    rows = rig.submit(*[NewTask("rows", b"{}")] * 12)
    assert [len(work.attempts) for work in rig.works] == [4] * 3
    lost = rig.works.pop()
    rig.step(Reported(None, [WorkerLost([AttemptRef(each.task, each.fence) for each in lost.attempts])]))
    assert [len(work.attempts) for work in rig.works] == [4, 4, 2, 2]
    rig.end()

    single = rig.submit(*[NewTask("short", b"{}")] * 5)[-1]
    for _ in range(3):
        (attempt,) = next(work.attempts for work in rig.works if work.attempts[0].task == single)
        rig.step(Reported(None, [WorkerLost([AttemptRef(single, attempt.fence)])]))
        rig.works = [work for work in rig.works if work.attempts[0] is not attempt]
    poison = rig.ledger.tables.outcomes[single]
    assert (poison.state, poison.failure and poison.failure.kind) == (State.FAILED, "Poison")
    rig.end()
    assert {rig.ledger.tables.outcomes[task].state for task in rows} == {State.SUCCEEDED}
    assert not rig.core.table.tasks


@pytest.mark.parametrize("begun, state", [(True, State.LOST), (False, State.SUCCEEDED)])
def test_rows_that_run_at_most_once_are_lost_with_their_worker_only_if_they_may_have_begun(
    begun: bool, state: State
) -> None:
    once = HandlerSpec("once", "process", 4, 0, options=Options(delivery="at_most_once"))
    rig = Rig([LaneSpec("process", 2), once])
    rows = rig.submit(*[NewTask("once", b"{}")] * 4)
    held = [AttemptRef(each.task, each.fence) for each in rig.works.pop().attempts]
    rig.step(Reported(None, [WorkerLost(held, begun=begun)]))
    rig.end()
    assert [rig.ledger.tables.outcomes[task].state for task in rows] == [state] * 4


def test_a_rebuilt_core_knows_the_prefetch_allowances() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    rig.submit(*[NewTask("short", b"{}")] * 3)
    rig.step()
    rig.rebuild()
    rig.works.clear()
    rig.submit(*[NewTask("short", b"{}")] * 20)
    # Three of ten are at the engine for the core before.
    assert len(rig.works) == 7


def test_a_returned_call_is_ready_again_and_uses_no_attempt() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    ids = rig.submit(*[NewTask("short", b"{}", options=Options(max_attempts=1))] * 4)
    assert len(rig.works) == 4
    behind = [work.attempts[0] for work in rig.works[2:]]
    del rig.works[2:]
    none = Prefetch("process", "short", 0)
    rig.step(Reported(None, [none, *[Returned(each.task, each.fence) for each in behind]]))
    assert len(rig.works) == 2
    assert [rig.core.table.tasks[task].state for task in ids] == [State.RUNNING] * 2 + [State.READY] * 2

    rig.end()
    assert [work.attempts[0].number for work in rig.works] == [1, 1]
    assert [work.attempts[0].fence > each.fence for work, each in zip(rig.works, behind, strict=True)] == [True, True]
    rig.end()
    assert not rig.core.table.tasks


def test_a_call_that_is_returned_repeatedly_records_that_once() -> None:
    rig = narrow()
    (number,) = rig.submit(NewTask("short", b"{}"))
    for _ in range(20):
        (attempt,) = rig.works.pop().attempts
        rig.step(Reported(None, [Returned(attempt.task, attempt.fence)]))
    history = rig.core.table.tasks[number].body.history
    assert [State(state) for state, *_ in history] == [State.READY, State.RUNNING, State.READY, State.RUNNING]
    assert history[2][3] == "given back before it began"


def test_a_prefetched_call_is_quarantined_after_owner_crashes_only_if_it_had_a_slot() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    ids = rig.submit(*[NewTask("short", b"{}")] * 20)
    assert len(rig.works) == 10
    for _ in range(3):
        rig.restart()
        rig.step(Reported(None, [SHORT]))
    assert len([task for task in rig.core.table.tasks.values() if task.body.deaths > 1]) == 2
    for _ in ids:
        rig.end()
    assert [said["tasks"] for message, said in rig.warnings if "running tasks in quarantine" in message] == [1, 1]
    assert {rig.ledger.tables.outcomes[task].state for task in ids} == {State.SUCCEEDED}


def test_a_call_under_a_concurrency_key_does_not_take_it_before_it_has_a_slot() -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]))
    options = Options(concurrency_limit=5)
    rig.submit(*[NewTask("short", b"{}", options=options, concurrency_key="lock")] * 5)
    assert rig.core.executor.slots.key_taken("lock") == 2


@pytest.mark.parametrize(
    "limit, begun",
    [
        (Limit("tenant:*", {"tasks": 100_000}), 10),
        (Limit("handler:short", {"tasks": 4}), 4),
        (Limit("handler:short", rates={"requests": Rate(1_000, 1.0)}), 2),
        (Limit("handler:short", learn=Learn(start=1_000)), 2),
        (Limit("handler:long", rates={"requests": Rate(1_000, 1.0)}), 10),
    ],
)
def test_prefetch_is_off_only_under_limits_that_count_call_starts(limit: Limit, begun: int) -> None:
    rig = narrow()
    rig.step(Reported(None, [SHORT]), SetLimits("set", [limit]))
    rig.submit(*[NewTask("short", b"{}")] * 20)
    assert started(rig) == ["short"] * begun


@pytest.mark.parametrize(
    "what, begun",
    [
        ({}, 20),
        ({"options": Options(delivery="at_most_once")}, 2),
        ({"expires_us": 1 << 62}, 2),
        ({"concurrency_key": "lock", "options": Options(concurrency_limit=5)}, 2),
        ({"tenant": "rated"}, 2),
    ],
)
def test_where_slots_are_more_than_workers_what_must_begin_at_once_waits_for_a_worker(
    what: dict[str, Any], begun: int
) -> None:
    rig = Rig([LaneSpec("short", 50, "process", Processes(count=2)), HandlerSpec("short", "short")])
    rig.step(SetLimits("set", [Limit("tenant:rated", rates={"requests": Rate(1_000, 1.0)})]))
    ids = rig.submit(*[NewTask("short", b"{}", **what)] * 20)
    assert len(rig.works) == begun
    rig.submit(NewTask("short", b"{}", priority=9))
    assert len(rig.works) == begun + 1
    while rig.works:
        rig.end()
    assert {rig.ledger.tables.outcomes[task].state for task in ids} == {State.SUCCEEDED}


def test_what_may_wait_for_a_worker_takes_none_along_that_may_not() -> None:
    rig = Rig([LaneSpec("short", 50, "process", Processes(count=2)), HandlerSpec("short", "short")])
    rig.submit(*[NewTask("short", b"{}")] * 3, *[NewTask("short", b"{}", expires_us=1 << 62)] * 3)
    assert len(rig.works) == 3


@pytest.mark.parametrize("batch_size", [1, 2])
def test_only_the_calls_beyond_the_slots_are_marked_as_prefetched(batch_size):
    rig = Rig((LaneSpec("process", 2, "process"), HandlerSpec("short", "process", batch_size)))
    rig.step(Reported(None, [SHORT]))
    rig.submit(*(NewTask("short", b"{}") for _ in range(4 * batch_size)))
    assert [work.prefetched for work in rig.works] == [False, False, True, True]

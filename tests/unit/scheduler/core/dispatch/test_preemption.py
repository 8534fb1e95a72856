"""Calls that stop at a checkpoint or make room, as the core that is driven by hand sees them."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.policy import Deadline, FairShare, Mlfq, Ordering
from wsaios.kernel.ports.engine import AttemptRef, Ended, Resumed, SlotReleased, Verdict, Yielded
from wsaios.kernel.ports.events import Act, HandlerRegistered, LaneRegistered, Reorder, Reported, Scope, SetLimits, Verb
from wsaios.kernel.tasks.limit import Limit, Rate, amounts
from wsaios.kernel.tasks.task import Failure, HandlerSpec, LaneKind, LaneSpec, NewTask, Options

ECHO = HandlerSpec("echo", "default")
HANDLERS = HandlerSpec("long", "default", preemptible=True), ECHO
BULK = NewTask("long", b"{}", priority=-60)


def lane_rig(slots: int, kind: LaneKind = "async") -> Rig:
    return Rig([LaneSpec("default", slots, kind), *HANDLERS, HandlerSpec("rows", "default", 10, 0)])


def full(slots: int, kind: LaneKind = "async") -> Rig:
    """All slots are taken by calls that make room for interactive work."""
    rig = lane_rig(slots, kind)
    rig.submit(*[BULK] * slots)
    return rig


def asked(rig: Rig) -> int:
    """How many calls were asked to make room, or ended for it."""
    return len(rig.preempts) + len(rig.cancels)


def urgent(handler: str = "echo", tenant: str = "default", key: str = "") -> NewTask:
    return NewTask(handler, b"{}", tenant=tenant, priority=80, concurrency_key=key)


def running(rig: Rig) -> list[AttemptRef]:
    return [AttemptRef(attempt.task, attempt.fence) for work in rig.works for attempt in work.attempts]


def ended(ref: AttemptRef) -> Reported:
    return Reported(None, [Ended(ref.task, ref.fence, Verdict.SUCCEEDED, b"1")])


@pytest.mark.parametrize("awaits", [False, True])
def test_a_suspended_call_resumes_in_its_turn_in_a_rebuilt_core(awaits: bool) -> None:
    rig = lane_rig(1)
    rig.submit(NewTask("long", b"{}"))
    rig.submit(NewTask("echo", b"{}", priority=9))
    (long,) = running(rig)
    rig.step(Reported(None, [Yielded(*long), *([SlotReleased(*long)] if awaits else [])]))
    assert len(rig.works) == 2
    echo = running(rig)[1]

    # What the last step said has reached the engine.
    rig.step()
    rig.rebuild()
    rig.submit(NewTask("echo", b"{}", priority=-9))
    assert (len(rig.works), rig.cancels, rig.resumes) == (2, [], [])
    rig.step(ended(echo))
    assert rig.resumes == [Resumed(long, None)]
    # One that still awaits other tasks needs no slot until it comes back.
    assert len(rig.works) == (3 if awaits else 2)
    if awaits:
        rig.step(ended(running(rig)[2]), Reported(None, [SlotReleased(*long, back=True)]))
    rig.submit(NewTask("echo", b"{}", priority=9))
    assert len(rig.works) == (3 if awaits else 2)
    rig.step(ended(long))
    assert [work.handler for work in rig.works[2:]] == ["echo"] * (2 if awaits else 1)


def test_the_next_one_is_asked_when_the_first_did_not_react() -> None:
    rig = lane_rig(2)
    rig.submit(NewTask("long", b"{}", priority=-60))
    rig.now_us += 1
    rig.submit(NewTask("long", b"{}", priority=-60))
    first, second = running(rig)
    rig.now_us += 1
    asked_us = rig.now_us
    rig.submit(NewTask("echo", b"{}", priority=60))
    assert rig.step().wake_us == asked_us + 100_000

    rig.now_us += 100_000
    rig.preempts.clear()
    rig.step()
    assert rig.preempts == [first]
    assert rig.step().wake_us is None
    rig.step(Reported(None, [Yielded(*second)]))
    assert [work.handler for work in rig.works] == ["long", "long", "echo"]


def test_only_suspended_calls_resume_in_a_paused_lane() -> None:
    rig = lane_rig(1)
    rig.submit(NewTask("long", b"{}"))
    (long,) = running(rig)
    rig.step(Act(None, "pause", Scope("lane", name="default")))
    rig.submit(NewTask("echo", b"{}", priority=9))
    rig.step(Reported(None, [Yielded(*long)]))
    assert rig.resumes == [Resumed(long, None)]
    assert len(rig.works) == 1


def test_calls_that_run_learn_of_a_policy_that_limits_their_time() -> None:
    rig = lane_rig(2)
    rig.submit(NewTask("echo", b"{}"))
    (echo,) = running(rig)
    limited = Ordering(Mlfq(quanta_ms=(4.0, 8.0)))
    rig.step(Reorder(None, limited))
    assert rig.preempts == [echo]
    rig.step(Reported(None, [Yielded(*echo)]))
    assert rig.resumes == [Resumed(echo, 4000)]


@pytest.mark.parametrize("kind", ["async", "process"])
def test_as_many_calls_are_preempted_as_better_tasks_wait_in_any_tenant(kind: LaneKind) -> None:
    rig = full(4, kind)
    rig.submit(*[urgent(tenant=tenant) for tenant in "abc"])
    assert asked(rig) == 3


@pytest.mark.parametrize("kept_by", ["limit", "key"])
def test_a_better_task_that_may_not_start_keeps_no_other_from_its_slot(kept_by: str) -> None:
    rig = lane_rig(2)
    rig.step(SetLimits("set", [Limit("handler:rows", {"tasks": 0})]))
    rig.submit(urgent(key="lock"), NewTask("long", b"{}", priority=-60))
    best = urgent("rows") if kept_by == "limit" else urgent(key="lock")
    rig.submit(best, urgent(tenant="other"))
    assert asked(rig) == 1
    rig.step(Reported(None, [Yielded(*running(rig)[1])]))
    assert len(rig.works) == 3


def test_no_more_calls_are_preempted_than_limits_let_start_and_a_micro_batch_needs_one_slot() -> None:
    rig = full(8, "process")
    rig.step(SetLimits("set", [Limit("handler:echo", {"tasks": 2})]))
    rig.submit(*[urgent(tenant=tenant) for tenant in "abcd"], *[urgent(key="lock")] * 2)
    assert asked(rig) == 2
    rig.submit(*[urgent("rows")] * 10)
    assert asked(rig) == 3


@pytest.mark.parametrize("by", ["limit", "key"])
@pytest.mark.parametrize("first", ["rests", "waits"])
def test_a_suspended_call_resumes_before_the_best_task_that_waits_for_what_it_holds(by: str, first: str) -> None:
    rig = lane_rig(1)
    rig.step(SetLimits("set", [Limit("tenant:acme", {"tasks": 1 if by == "limit" else 9})]))
    key = "lock" if by == "key" else ""
    rig.submit(NewTask("long", b"{}", priority=-60, tenant="acme", concurrency_key=key))
    (long,) = running(rig)
    best = NewTask("echo", b"{}", priority=100, tenant="acme", concurrency_key=key)
    if first == "waits":
        rig.submit(best)
    rig.submit(*[NewTask("echo", b"{}", priority=50)] * 5)
    rig.step(Reported(None, [Yielded(*long)]))
    if first == "rests":
        rig.submit(best)
        rig.step(ended(running(rig)[1]))
    assert rig.resumes == [Resumed(long, None)]
    assert len(rig.works) == (2 if first == "rests" else 1)
    rig.step(ended(long))
    last = rig.core.table.tasks[running(rig)[-1].task]
    assert last.body.priority == 100


def test_a_call_with_inherited_priority_yields_again_when_no_task_waits_for_what_it_holds() -> None:
    rig = lane_rig(1)
    rig.step(LaneRegistered(LaneSpec("side", 1)), HandlerRegistered(HandlerSpec("slow", "side")))
    rig.step(SetLimits("all", [Limit("tenant:acme", {"tasks": 2})]))
    rig.submit(NewTask("long", b"{}", tenant="acme", priority=-60))
    rig.submit(NewTask("slow", b"{}", tenant="acme"))
    rig.submit(urgent())
    long, slow = running(rig)
    assert rig.preempts == [long]
    rig.step(Reported(None, [Yielded(*long)]))
    *_, chat = running(rig)
    rig.submit(urgent(tenant="acme"))
    rig.step(ended(chat))
    assert rig.resumes == [Resumed(long, None)]
    rig.preempts.clear()
    rig.step(ended(slow))
    rig.submit(urgent())
    rig.now_us += 1_000_000
    rig.step()
    assert rig.preempts == [long]


@pytest.mark.parametrize("over", ["cancelled", "timed out"])
def test_a_call_whose_task_has_ended_is_not_preempted_in_place_of_one_that_can_yield(over: str) -> None:
    rig = lane_rig(2)
    for _ in range(2):
        rig.submit(BULK)
        rig.now_us += 1
    first, second = running(rig)
    late = Ended(*second, Verdict.TIMED_OUT, failure=Failure("Timeout", ""), freed=False)
    rig.step(Act(None, "cancel", Scope("task", second.task)) if over == "cancelled" else Reported(None, [late]))
    rig.submit(urgent())
    rig.now_us += 100_000
    rig.step()
    assert rig.preempts == [first]


@pytest.mark.parametrize("verb", ["cancel", "pause"])
def test_a_suspended_micro_batch_keeps_its_position_when_one_of_its_rows_is_removed(verb: Verb) -> None:
    rig = Rig([LaneSpec("default", 1), HandlerSpec("rows", "default", 3, 0, preemptible=True), ECHO])
    rig.submit(*[NewTask("rows", b"{}", priority=-60)] * 3)
    rows = running(rig)
    rig.submit(urgent())
    rig.step(Reported(None, [Yielded(*rows[0])]))
    rig.step(Act(None, verb, Scope("task", rows[0].task)))
    assert rig.resumes == []
    rig.step(ended(running(rig)[-1]))
    assert rig.resumes == [Resumed(rows[0], None)]


def test_a_suspended_call_whose_result_is_no_longer_wanted_runs_to_its_end() -> None:
    rig = lane_rig(1)
    rig.submit(BULK)
    (long,) = running(rig)
    rig.submit(urgent())
    rig.step(Reported(None, [Yielded(*long)]))
    rig.step(Act(None, "cancel", Scope("task", long.task)))
    assert (rig.cancels, rig.resumes) == ([long], [Resumed(long, None)])


def test_a_task_that_preempted_a_process_keeps_its_position_under_a_limit() -> None:
    rig = Rig([LaneSpec("default", 1, "process"), LaneSpec("side", 1), *HANDLERS, HandlerSpec("mail", "side")])
    rig.step(SetLimits(None, [Limit("tenant:acme", {"tasks": 1})]))
    rig.submit(BULK, *[NewTask("mail", b"{}", tenant="acme")] * 3)
    long, mail = running(rig)
    rig.submit(urgent(tenant="acme"))
    rig.step(ended(mail))
    assert rig.cancels == [long]
    # The slot is not free yet, and the other lane has one.
    rig.now_us += 50_000
    rig.step(Reported(None, [Ended(*long, Verdict.CANCELLED)]))
    assert [work.handler for work in rig.works] == ["long", "mail", "echo"]


def test_no_process_ends_for_tasks_that_could_not_start_in_its_place() -> None:
    rig = full(4, "process")
    rig.submit(*[urgent(tenant=tenant, key="lock") for tenant in "abc"])
    assert asked(rig) == 1

    rig = Rig([LaneSpec("default", 1, "process"), *HANDLERS, HandlerSpec("rows", "default", 10, 5_000_000)])
    rig.submit(BULK)
    rig.submit(urgent("rows"))
    assert rig.cancels == []
    rig.now_us += 5_000_000
    rig.step()
    assert rig.cancels == running(rig)


def test_only_one_of_the_calls_holding_a_resource_resumes_for_a_better_task() -> None:
    rig = lane_rig(3)
    rig.step(SetLimits(None, [Limit("tenant:acme", {"tasks": 3})]))
    rig.submit(*[NewTask("long", b"{}", priority=-60, tenant="acme")] * 3)
    longs = running(rig)
    rig.submit(*[urgent()] * 3)
    rig.step(Reported(None, [Yielded(*long) for long in longs]))
    chats = running(rig)[3:]
    rig.submit(NewTask("echo", b"{}", tenant="acme", priority=100), *[urgent()] * 6)
    for chat in chats:
        rig.step(ended(chat))
    assert len(rig.resumes) == 1
    assert len(rig.works) == 8


def test_a_call_that_resumes_for_a_better_task_may_take_a_slot_reserved_for_its_class() -> None:
    rig = Rig([LaneSpec("default", 2, reserved={"interactive": 1}), *HANDLERS])
    rig.submit(NewTask("long", b"{}", priority=-60, concurrency_key="lock"))
    (long,) = running(rig)
    rig.submit(NewTask("echo", b"{}"))
    rig.step(Reported(None, [Yielded(*long)]))
    assert rig.resumes == []
    rig.submit(urgent(key="lock"))
    assert rig.resumes == [Resumed(long, None)]


def test_a_rebuilt_core_keeps_the_original_position_of_a_call_with_inherited_priority() -> None:
    rig = lane_rig(1)
    rig.step(SetLimits(None, [Limit("tenant:acme", {"tasks": 1})]))
    rig.submit(NewTask("long", b"{}", priority=-60, tenant="acme"))
    (long,) = running(rig)
    rig.submit(urgent())
    rig.step(Reported(None, [Yielded(*long)]))
    (best,) = rig.submit(urgent(tenant="acme"))
    rig.step(ended(running(rig)[1]))
    assert rig.resumes == [Resumed(long, None)]
    rig.rebuild()
    rig.step(Act(None, "cancel", Scope("task", best)))
    rig.preempts.clear()
    rig.submit(urgent())
    assert rig.preempts == [long]


@pytest.mark.parametrize("began", ["before", "in the same step"])
def test_a_call_has_the_place_that_a_new_policy_gives_to_its_task(began: str) -> None:
    rig = lane_rig(1)
    rig.submit(*[NewTask("echo", b"{}")] * (began != "before"), BULK)
    first = running(rig)[0]
    rig.step(Reorder(None, Ordering(Deadline())), *([ended(first)] if began != "before" else []))
    rig.step()
    long = running(rig)[-1]
    reservation, task = rig.core.executor.slots.reservation(long), rig.core.table.tasks[long.task]
    assert reservation is not None
    assert reservation.yield_state is not None
    assert reservation.yield_state.key == task.key


def test_as_many_calls_are_preempted_at_once_when_slots_are_reserved_for_others() -> None:
    rig = Rig([LaneSpec("default", 5, "process", reserved={"interactive": 1}), *HANDLERS])
    rig.submit(*[BULK] * 4)
    rig.submit(*[NewTask("echo", b"{}", tenant=tenant) for tenant in "abc"])
    assert asked(rig) == 3


def test_tenants_take_turns_under_a_limit_as_well() -> None:
    rig = Rig()
    rig.step(Reorder(None, Ordering(fair=FairShare())), SetLimits(None, [Limit("handler:echo", {"tasks": 1})]))
    rig.submit(*[NewTask("echo", b"{}", tenant="night") for _ in range(20)])
    day = rig.submit(*[NewTask("echo", b"{}", tenant="ann") for _ in range(3)])
    served = []
    for _ in range(8):
        (work,) = rig.works
        served.append(work.attempts[0].task in day)
        rig.now_us += 1000
        rig.end()
    # Who has had as much goes first by name, as without a limit.
    assert served == [False, True, True, False, True, False, False, False]


def test_under_fair_share_a_call_resumes_in_the_turn_of_the_task_that_waits_for_what_it_holds() -> None:
    rig = lane_rig(1)
    rig.step(Reorder(None, Ordering(fair=FairShare())))
    rig.submit(NewTask("long", b"{}", priority=-60, tenant="a", concurrency_key="lock"))
    (long,) = running(rig)
    rig.now_us += 3_600_000_000
    rig.submit(urgent(tenant="c"))
    rig.step(Reported(None, [Yielded(*long)]))
    rig.submit(NewTask("echo", b"{}", priority=100, tenant="b", concurrency_key="lock"), urgent(tenant="c"))
    rig.now_us += 10_000_000
    rig.step(ended(running(rig)[-1]))
    assert rig.resumes == [Resumed(long, None)]


def on_gpus(handler: str, gpus: int, priority: int) -> NewTask:
    return NewTask(handler, b"{}", priority=priority, options=Options(resources=amounts({"gpu": gpus})))


@pytest.mark.parametrize("slots", [3, 9])
def test_as_many_processes_end_as_hold_what_a_better_task_needs(slots: int) -> None:
    rig = lane_rig(slots, "process")
    rig.step(SetLimits(None, [Limit("lane:default", {"gpu": 3})]))
    for _ in range(4):
        rig.now_us += 1
        rig.submit(on_gpus("long", 1, -60))
    rig.submit(on_gpus("echo", 2, 80))
    latest = running(rig)[1:]
    for ref in latest:
        rig.step(Reported(None, [Ended(*ref, Verdict.CANCELLED)]))
    assert rig.cancels == latest
    assert [work.handler for work in rig.works] == ["long"] * 3 + ["echo"]


def test_the_slot_of_a_process_that_gives_way_before_it_is_sent_goes_to_the_next_task() -> None:
    lanes = LaneSpec("default", 1, "process"), LaneSpec("other", 1, "process")
    rig = Rig([*lanes, *HANDLERS, HandlerSpec("elsewhere", "other")])
    rig.step(SetLimits(None, [Limit("tenant:default", {"gpu": 1})]))
    rig.submit(on_gpus("long", 1, -60), NewTask("echo", b"{}", priority=-70), on_gpus("elsewhere", 1, 80))
    assert sorted(work.handler for work in rig.works) == ["echo", "elsewhere"]


@pytest.mark.parametrize("vain", ["coroutine", "too few", "rate", "class"])
def test_nothing_ends_for_a_resource_where_that_would_not_let_a_higher_class_start(vain: str) -> None:
    rig = lane_rig(9, "async" if vain == "coroutine" else "process")
    rig.step(SetLimits(None, [Limit("lane:default", {"gpu": 2}, {"requests": Rate(2 if vain == "rate" else 9)})]))
    rig.submit(on_gpus("long", 1, -60), on_gpus("echo", 1, -60))
    rig.submit(on_gpus("echo", 2 if vain == "too few" else 1, -55 if vain == "class" else 80))
    assert (asked(rig), len(rig.works)) == (0, 2)

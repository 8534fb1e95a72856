"""Limits of lanes, handlers, tenants and keys: what waits, what goes on at once, what passes, and what is kept."""

from collections import Counter

import pytest

from tests.unit.scheduler.core.dispatch.limit_rig import SPECS, end, rig, task, view, why
from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.kernel.ports.engine import (
    AttemptRef,
    Ended,
    ProgressReport,
    Returned,
    SlotReleased,
    Verdict,
    Work,
    WorkerLost,
)
from wsaios.kernel.ports.events import Act, OpenBatch, Reported, Scope, SealBatch, SetLimits, StageRows
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import Learn, Limit, Rate, amounts
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Batch, Failure, HandlerSpec, LaneSpec, NewTask, Options


def running(made: Rig) -> Counter[str]:
    held = (made.core.executor.slots.reservation(ref) for ref in made.core.executor.slots)
    return Counter(reservation.shard.tenant for reservation in held if reservation is not None)


@pytest.mark.parametrize("on", ["lane:default", "handler:echo", "tenant:acme", "key:lock", "tenant:*", "key:*"])
def test_no_more_run_than_a_limit_lets_and_an_end_starts_the_next_at_once(on: str) -> None:
    made = rig(Limit(on, {"tasks": 2}))
    asked = task(tenant="acme")
    asked.concurrency_key, asked.options = "lock", Options(concurrency_limit=100)
    made.submit(*[asked] * 5)
    assert len(made.works) == 2
    for left in (2, 2, 2, 1, 0):
        end(made)
        assert len(made.works) == left
    assert view(made, on).running.get("tasks", 0) == 0


def test_a_limit_of_one_tenant_hides_no_other() -> None:
    made = rig(Limit("tenant:acme", {"tasks": 1}))
    made.submit(*[task(tenant="acme", priority=50)] * 9, *[task(tenant="other")] * 4)
    assert running(made) == {"acme": 1, "other": 4}


def test_a_limit_for_each_tenant_counts_each_by_itself() -> None:
    made = rig(Limit("tenant:*", {"tasks": 2}), Limit("tenant:big", {"tasks": 5}))
    made.submit(*(task(tenant=tenant) for tenant in ("a", "b", "big") for _ in range(9)))
    assert running(made) == {"a": 2, "b": 2, "big": 5}


@pytest.mark.parametrize("on", ["tenant:acme", "tenant:*"])
def test_callbacks_do_not_count_against_the_limit_of_their_tenant(on: str) -> None:
    made = rig(Limit(on, {"tasks": 2}), specs=(*SPECS, HandlerSpec(CALLBACK_HANDLER, "other")))
    made.submit(*[task(CALLBACK_HANDLER, "acme")] * 5)
    made.submit(*[task(tenant="acme")] * 5)
    assert running(made) == {"acme": 5 + 2}


def test_all_limits_of_a_task_hold_together() -> None:
    made = rig(
        Limit("handler:echo", {"tasks": 3}), Limit("tenant:a", {"tasks": 2}), Limit("lane:default", {"tasks": 4})
    )
    made.submit(*(task(name, tenant) for tenant in ("a", "b") for name in ("echo", "rows") for _ in range(5)))
    assert [(work.handler, work.attempts[0].tenant) for work in made.works] == [
        ("echo", "a"), ("echo", "a"), ("echo", "b"), ("rows", "b"),
    ]  # fmt: skip


def test_the_best_that_waits_for_a_limit_is_next_whatever_its_lane() -> None:
    made = rig(Limit("tenant:acme", {"tasks": 1}))
    made.submit(task(tenant="acme"))
    low, high = made.submit(task("echo", "acme"), task("far", "acme", priority=90))
    assert end(made).attempts[0].task not in {low, high}
    assert [work.attempts[0].task for work in made.works] == [high]


def test_more_may_run_at_once_when_a_limit_is_raised_or_removed_and_none_is_stopped_when_it_is_lowered() -> None:
    made = rig(Limit("handler:echo", {"tasks": 1}))
    made.submit(*[task()] * 9)
    assert len(made.works) == 1
    made.step(SetLimits("more", [Limit("handler:echo", {"tasks": 4})]))
    assert len(made.works) == 4
    made.step(SetLimits("less", [Limit("handler:echo", {"tasks": 2})]))
    assert view(made, "handler:echo").running == {"tasks": 4}
    for left in (3, 2, 2):
        end(made)
        assert len(made.works) == left
    made.step(SetLimits("none", [Limit("handler:echo")]))
    assert len(made.works) == 6
    assert made.replies["none"] == []


def test_limits_are_kept_and_what_runs_is_counted_by_the_next_core() -> None:
    made = rig(Limit("tenant:default", {"tasks": 2, "gpu": 1.0}))
    made.submit(*[task(resources={"gpu": 0.5})] * 5)
    assert len(made.works) == 2
    made.step()
    made.rebuild()
    made.step()
    assert (len(made.works), view(made, "tenant:default").running) == (2, {"tasks": 2, "gpu": 1.0})
    made.restart()
    assert (len(made.works), view(made, "tenant:default").running) == (2, {"tasks": 2, "gpu": 1.0})
    for _ in range(5):
        end(made)
    assert view(made, "tenant:default").running == {"tasks": 0, "gpu": 0.0}
    assert not made.works


@pytest.mark.parametrize("how", ["lost", "cancelled", "timed out", "failed", "unbegun"])
def test_whatever_becomes_of_a_call_it_leaves_nothing_behind(how: str) -> None:
    made = rig(Limit("handler:echo", {"tasks": 1, "gpu": 1.0}))
    first, _ = made.submit(task(resources={"gpu": 0.3}), task(resources={"gpu": 0.9}))
    (work,) = made.works
    ref = work.attempts[0]
    if how == "lost":
        made.step(Reported(None, [WorkerLost([AttemptRef(ref.task, ref.fence)])]))
    elif how == "unbegun":
        made.step(Reported(None, [Returned(ref.task, ref.fence)]))
    elif how == "cancelled":
        made.step(Act("c", "cancel", Scope("task", first)))
        made.step(Reported(None, [Ended(ref.task, ref.fence, Verdict.CANCELLED)]))
    else:
        verdict = Verdict.TIMED_OUT if how == "timed out" else Verdict.FAILED
        made.step(Reported(None, [Ended(ref.task, ref.fence, verdict, failure=Failure("E", "e"))]))
    made.works.remove(work)
    assert view(made, "handler:echo").running["tasks"] == len(made.works) == 1
    made.step(Act("all", "cancel", Scope("all")))
    made.step(Reported(None, [Ended(each.task, each.fence, Verdict.CANCELLED) for each in made.works[0].attempts]))
    assert view(made, "handler:echo").running == {"tasks": 0, "gpu": 0.0}


def test_a_parent_that_awaits_its_child_lets_it_run_under_the_same_limit() -> None:
    made = rig(Limit("tenant:default", {"tasks": 1}))
    made.submit(task())
    made.submit(task())
    parent = made.works[0].attempts[0]
    assert len(made.works) == 1
    made.step(Reported(None, [SlotReleased(parent.task, parent.fence)]))
    assert len(made.works) == 2
    end(made, place=1)
    made.step(Reported(None, [SlotReleased(parent.task, parent.fence, back=True)]))
    assert view(made, "tenant:default").running == {"tasks": 1}


def test_only_so_much_starts_in_a_time_and_the_next_when_that_is_over() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(3, 1.0)}))
    made.submit(*[task()] * 7)
    assert len(made.works) == 3
    for _ in range(3):
        end(made)
    assert not made.works
    wake_us = made.core.wake_us()
    assert wake_us is not None
    assert NOW_US + 1_000_000 < wake_us <= NOW_US + 1_000_000 + 1_000_000 // 32 + 1
    made.now_us = wake_us
    made.step()
    assert len(made.works) == 3


def test_costs_count_and_what_was_not_used_is_given_back() -> None:
    made = rig(Limit("tenant:default", rates={"tokens": Rate(100, 60.0)}))
    made.submit(*[task(costs={"tokens": 50})] * 4)
    assert len(made.works) == 2
    one = made.works[0].attempts[0]
    made.step(Reported(None, [ProgressReport(one.task, one.fence, used={"tokens": 10.0})]))
    assert view(made, "tenant:default").used == {"tokens": 100}
    end(made)
    assert view(made, "tenant:default").used == {"tokens": 60}
    assert len(made.works) == 1
    one = made.works[0].attempts[0]
    made.step(Reported(None, [ProgressReport(one.task, one.fence, used={"tokens": 20.0})]))
    end(made)
    assert view(made, "tenant:default").used == {"tokens": 80}
    assert len(made.works) == 1


def test_what_names_no_cost_takes_none_along_that_does() -> None:
    made = rig(Limit("tenant:default", rates={"tokens": Rate(60, 60.0)}))
    first = task()
    first.due_us = NOW_US + 1
    second = task(costs={"tokens": 50})
    second.due_us = NOW_US + 1
    third = task(costs={"tokens": 20})
    third.due_us = NOW_US + 1
    made.submit(first, second, third)
    assert not made.works
    made.now_us = NOW_US + 1
    made.step()
    assert len(made.works) == 2
    assert view(made, "tenant:default").used == {"tokens": 50}


def test_usage_above_the_declared_cost_is_owed() -> None:
    made = rig(Limit("tenant:default", rates={"tokens": Rate(100, 60.0)}))
    made.submit(task(), task(), task())
    assert len(made.works) == 3
    for _ in range(3):
        one = made.works[0].attempts[0]
        made.step(Reported(None, [ProgressReport(one.task, one.fence, used={"tokens": 70.0})]))
        end(made)
    assert view(made, "tenant:default").used == {"tokens": 210}
    made.submit(task())
    assert not made.works


def test_what_never_began_has_cost_nothing() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(1, 3600.0)}))
    made.submit(task())
    one = made.works.pop().attempts[0]
    made.step(Reported(None, [Returned(one.task, one.fence)]))
    assert len(made.works) == 1


def test_a_restart_lets_no_more_start_in_the_same_time() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(3, 60.0), "tokens": Rate(100, 60.0)}))
    made.submit(*[task(costs={"tokens": 30})] * 2)
    made.restart()
    # Both were put back, and may start once more under the same rate: three in all.
    assert len(made.works) == 1
    made.restart()
    assert not made.works
    assert view(made, "handler:echo").used == {"requests": 3, "tokens": 90}
    made.now_us += 62_000_000
    made.step()
    assert len(made.works) == 2


def test_what_was_taken_of_a_rate_is_forgotten_by_the_ledger_when_it_is_over() -> None:
    made = rig(Limit("key:*", rates={"requests": Rate(3, 1.0)}))
    for number in range(20):
        asked = task()
        asked.concurrency_key = f"key {number}"
        made.submit(asked)
    kept = [key for part, key in made.ledger.tables.facts if part == "limit_used"]
    assert len(kept) == 20
    for _ in range(20):
        end(made)
    made.now_us += 3_000_000
    made.submit(task())
    assert not [key for part, key in made.ledger.tables.facts if part == "limit_used"]


def test_an_adaptive_limit_is_cut_once_per_round_of_refusals_and_honours_retry_after() -> None:
    made = rig(Limit("handler:echo", learn=Learn(start=8, most=100)))
    made.submit(*[task()] * 60)
    assert len(made.works) == 8
    for _ in range(4):
        end(made, verdict=Verdict.RETRY_AFTER, retry_after_s=5.0, failure=Failure("RetryAfter", "busy"))
    found = view(made, "handler:echo")
    assert (found.allowed, found.closed_s) == (4, 5.0)
    while made.works:
        end(made)
    assert not made.works
    made.now_us = NOW_US + 5_000_000
    made.step()
    assert len(made.works) == 4
    before = view(made, "handler:echo").allowed
    for _ in range(20):
        end(made)
    assert before == 4
    assert len(made.works) == 6


def test_an_adaptive_limit_grows_by_one_after_each_round_even_if_the_round_ends_at_once() -> None:
    made = rig(Limit("handler:echo", learn=Learn(start=10)))
    made.submit(*[task()] * 1000)
    for _ in range(20):
        made.end()
    assert 29 <= len(made.works) <= 31


def test_an_adaptive_limit_grows_slowly_only_near_the_level_that_was_refused() -> None:
    made = rig(Limit("handler:echo", learn=Learn(start=12)))
    made.submit(*[task()] * 1000)
    end(made, verdict=Verdict.FAILED, failure=Failure("RateLimitError", "429"))
    while len(made.works) > 6:
        end(made)
    levels = []
    for _ in range(45):
        made.end()
        levels.append(view(made, "handler:echo").allowed)
    assert levels.count(7) <= 2
    assert levels.count(11) >= 7
    assert levels[-1] - levels[-5] >= 3


def test_a_refusal_reaches_the_adaptive_limit_and_costs_no_attempt() -> None:
    made = rig(Limit("handler:echo", learn=Learn(start=8)))
    (number,) = made.submit(task())
    end(made, verdict=Verdict.REFUSED, retry_after_s=5.0, failure=Failure("HTTPStatusError", "429"))
    found = view(made, "handler:echo")
    assert (found.allowed, found.closed_s) == (4, 5.0)
    assert made.core.table.tasks[number].body.attempts == 0


def test_a_refusal_that_comes_as_an_exception_cuts_too() -> None:
    made = rig(Limit("handler:echo", learn=Learn(start=8)))
    made.submit(*[task()] * 20)
    end(made, verdict=Verdict.FAILED, failure=Failure("ValueError", "no refusal"))
    assert view(made, "handler:echo").allowed == 8
    end(made, verdict=Verdict.FAILED, failure=Failure("RateLimitError", "429"))
    assert view(made, "handler:echo").allowed == 4


def gpu(*, slots: int = 100) -> Rig:
    made = Rig(
        (LaneSpec("gpu", slots, resources={"gpu": 1.0}), HandlerSpec("short", "gpu"), HandlerSpec("long", "gpu"))
    )
    # How long each takes is known from a first call.
    for handler, took_us in (("short", 10_000), ("long", 1_000_000)):
        made.submit(NewTask(handler, b"{}"))
        made.now_us += took_us
        end(made)
    return made


def asks(handler: str, amount: float, priority: int = 0) -> NewTask:
    """Of another tenant for each amount, for in one shard nothing passes."""
    return task(handler, f"asks for {amount}", priority=priority, resources={"gpu": amount})


def asked(made: Rig, work: Work) -> float:
    reservation = made.core.executor.slots.reservation((work.attempts[0].task, work.attempts[0].fence))
    assert reservation is not None
    return float(reservation.shard.tenant.rpartition(" ")[2])


def names(made: Rig) -> list[str]:
    return [work.handler for work in made.works]


def test_no_more_of_a_resource_is_held_than_there_is() -> None:
    made = gpu()
    made.submit(*[asks("long", 0.3)] * 5)
    assert names(made) == ["long"] * 3


def test_a_large_task_is_not_passed_by_tasks_that_would_delay_it() -> None:
    made = gpu()
    made.submit(asks("long", 0.5))
    made.submit(asks("long", 1.0, priority=9))
    made.now_us += 10_000
    made.submit(asks("long", 0.5))
    assert names(made) == ["long"]
    end(made)
    assert [asked(made, work) for work in made.works] == [1.0]


def test_a_large_task_is_passed_by_tasks_that_finish_before_it_can_start() -> None:
    made = gpu()
    made.submit(asks("long", 0.5))
    made.submit(asks("long", 1.0, priority=9))
    made.submit(asks("short", 0.5))
    assert names(made) == ["long", "short"]


def test_nothing_passes_a_large_task_after_its_reserved_start_time() -> None:
    made = gpu()
    made.submit(asks("long", 0.5))
    made.submit(asks("long", 1.0, priority=9))
    made.now_us += 995_000
    made.submit(asks("short", 0.5))
    assert names(made) == ["long"]
    made.now_us += 1_000_000
    made.submit(asks("short", 0.5))
    assert names(made) == ["long"]


def test_a_large_task_is_passed_by_tasks_that_fit_in_the_spare_capacity() -> None:
    made = gpu()
    made.submit(asks("long", 0.5), asks("long", 0.3))
    made.submit(asks("long", 0.6, priority=9))
    # When the first two are over 0.4 is left beside it; now there is 0.2.
    made.submit(asks("long", 0.2), asks("long", 0.2))
    assert [asked(made, work) for work in made.works] == [0.5, 0.3, 0.2]


def test_a_task_that_needs_more_than_the_capacity_is_paused_with_a_reason_and_blocks_nothing() -> None:
    made = gpu()
    number, _, other = made.submit(*(task("long", "one", resources={"gpu": amount}) for amount in (2.0, 0.5, 0.5)))
    assert len(made.works) == 2
    body = (
        made.core.table.tasks[number].body if number in made.core.table.tasks else made.ledger.tables.live[number].body
    )
    assert body.reason == (
        "asks for 2 gpu of limit 'lane:gpu', which has 1: raise the limit and resume it, or cancel it"
    )
    assert made.ledger.tables.live[number].state == State.PAUSED
    made.step(SetLimits("more", [Limit("lane:gpu", {"gpu": 3.0})]))
    made.step(Act("r", "resume", Scope("task", number)))
    assert len(made.works) == 3
    assert made.ledger.tables.live[other].state == State.RUNNING


def test_a_large_cost_is_not_passed_by_small_ones() -> None:
    made = rig(Limit("handler:echo", rates={"tokens": Rate(100, 60.0)}))
    made.submit(task(costs={"tokens": 60}))
    (large,) = made.submit(task(costs={"tokens": 80}, priority=50))
    made.submit(*[task(costs={"tokens": 5})] * 4)
    assert len(made.works) == 1
    wake_us = made.core.wake_us()
    assert wake_us is not None
    made.now_us = wake_us
    made.step()
    assert [work.attempts[0].task for work in made.works][1] == large


def test_one_that_waits_for_its_slot_is_left_its_place_after_a_second() -> None:
    specs = (
        LaneSpec("default", 100),
        LaneSpec("narrow", 1),
        HandlerSpec("echo", "default"),
        HandlerSpec("slow", "narrow"),
    )
    made = rig(Limit("tenant:acme", {"tasks": 1}), specs=specs)
    # How long one has the slot is known from a first call.
    made.submit(task("slow", "someone"))
    made.now_us += 1_500_000
    end(made)
    made.submit(task(tenant="acme"))
    (best,) = made.submit(task("slow", "acme", priority=90))
    made.submit(task("slow", "someone"))
    made.submit(*[task(tenant="acme")] * 4)
    assert [work.handler for work in made.works] == ["echo", "slow"]
    end(made)
    # Its lane is full: another one of the tenant uses the place.
    assert sorted(work.handler for work in made.works) == ["echo", "slow"]
    made.now_us += 1_100_000
    end(made, place=[work.handler for work in made.works].index("echo"))
    assert [work.handler for work in made.works] == ["slow"]
    end(made)
    assert [work.attempts[0].task for work in made.works] == [best]


def test_a_task_behind_a_cancelled_or_paused_one_starts() -> None:
    made = gpu()
    made.submit(asks("long", 0.5))
    (large,) = made.submit(asks("long", 1.0, priority=9))
    made.now_us += 10_000
    made.submit(asks("long", 0.5))
    assert len(made.works) == 1
    made.step(Act("c", "cancel", Scope("task", large)))
    assert len(made.works) == 2


def test_another_first_task_is_looked_at_at_once_when_the_one_that_lacks_something_leaves_or_is_passed() -> None:
    made = rig(Limit("tenant:a", rates={"tokens": Rate(100, 3600.0)}))
    first, _ = made.submit(task(tenant="a", costs={"tokens": 60}), task(tenant="a", costs={"tokens": 80}))
    (large,) = made.submit(task(tenant="a", costs={"tokens": 70}))
    made.submit(task(tenant="a", costs={"tokens": 10}, priority=20))
    assert len(made.works) == 2
    made.submit(task(tenant="a", costs={"tokens": 5}))
    assert len(made.works) == 2
    for number in [number for number in made.ledger.tables.live if number not in {first, large}]:
        if made.ledger.tables.live[number].state == State.READY and number < large:
            made.step(Act("c", "cancel", Scope("task", number)))
    made.step(Act("c", "cancel", Scope("task", large)))
    assert len(made.works) == 3


def test_all_that_fit_are_woken_where_needs_differ() -> None:
    made = rig(Limit("tenant:a", {"gpu": 1.0, "tasks": 2}))
    made.submit(*[task("rows", "a"), task("far", "a")])
    (large,) = made.submit(task("echo", "a", resources={"gpu": 1.0}))
    made.submit(task("far", "a", priority=60))
    made.submit(task("echo", "a", priority=-60))
    assert len(made.works) == 2
    ends = [Ended(each.task, each.fence, Verdict.SUCCEEDED, b"1") for work in made.works for each in work.attempts]
    made.works.clear()
    made.step(Reported(None, list(ends)))
    assert [work.handler for work in made.works] == ["far", "echo"]
    assert large in {work.attempts[0].task for work in made.works}


def test_why_names_the_limit_and_what_it_lacks() -> None:
    made = rig(
        Limit("tenant:acme", {"tasks": 1}),
        Limit("handler:far", rates={"tokens": Rate(100, 60.0)}),
        Limit("key:*", {"gpu": 1}),
    )
    _, waits = made.submit(task(tenant="acme"), task(tenant="acme"))
    assert why(made, waits) == "limit 'tenant:acme' allows 1 at a time, with 1 running"
    _, waits = made.submit(task("far", costs={"tokens": 70}), task("far", costs={"tokens": 70}))
    assert why(made, waits).startswith(
        "limit 'handler:far' allows 100 tokens per 60 s, with 70 used; enough is free in 6"
    )


def test_a_suspect_waits_for_a_rate_and_others_meanwhile_run() -> None:
    made = rig(Limit("handler:echo", rates={"requests": Rate(3, 3600.0)}))
    (suspect,) = made.submit(task())
    for _ in range(3):
        made.restart()
    assert not made.works
    made.submit(task("rows"))
    assert [work.handler for work in made.works] == ["rows"]
    end(made)
    made.now_us += 3_800_000_000
    made.step()
    assert [work.attempts[0].task for work in made.works] == [suspect]
    assert made.core.table.tasks[suspect].state == State.RUNNING


def test_what_is_free_for_a_batch_that_was_paused_goes_to_the_next() -> None:
    made = rig(Limit("tenant:*", {"tasks": 1}))
    made.submit(task())
    number = made.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    made.ask(lambda token: StageRows(token, number, task(), [b"{}"]))
    made.ask(lambda token: SealBatch(token, number))
    (behind,) = made.submit(task("rows"))
    made.step(Act(None, "pause", Scope("batch", number)))
    end(made)
    assert [work.attempts[0].task for work in made.works] == [behind]


def test_what_is_free_for_one_whose_key_is_taken_goes_to_the_next() -> None:
    made = rig(Limit("tenant:*", {"tasks": 1}))
    made.submit(NewTask("echo", b"{}", tenant="one", concurrency_key="lock"))
    other, _, free = made.submit(
        NewTask("rows", b"{}", tenant="other", concurrency_key="lock"),
        NewTask("rows", b"{}", tenant="one", concurrency_key="lock"),
        NewTask("echo", b"{}", tenant="one"),
    )
    end(made)
    assert {work.attempts[0].task for work in made.works} == {other, free}


def gpus(amount: float, priority: int = 0) -> NewTask:
    return NewTask("echo", b"{}", priority=priority, options=Options(resources=amounts({"gpu": amount})))


def test_a_task_that_needs_more_than_the_capacity_hides_no_other_although_it_came_later() -> None:
    made = Rig([LaneSpec("default", 4, resources={"gpu": 1.0}), HandlerSpec("echo", "default")])
    _, waits = made.submit(gpus(1), gpus(1))
    (large,) = made.submit(gpus(2, priority=5))
    end(made)
    assert [work.attempts[0].task for work in made.works] == [waits]
    assert made.ledger.tables.live[large].state == State.PAUSED


def test_a_row_that_asks_for_too_much_of_the_next_handler_gives_its_place_there_to_the_next() -> None:
    lanes = LaneSpec("side", 1, resources={"gpu": 1.0}), LaneSpec("default", 4)
    made = Rig([*lanes, HandlerSpec("load", "default"), HandlerSpec("embed", "side")])
    options = Options(resources=amounts({"gpu": 2}))
    rows = NewTask("load", b"{}", options=options, then=(Stage("embed", 1),))
    number = made.ask(lambda token: OpenBatch(token, Batch(0, 0, "load", "default", 0)))
    made.step(StageRows(None, number, rows, [b"{}"] * 3), SealBatch(None, number))
    for _ in range(3):
        assert [work.handler for work in made.works] == ["load"]
        end(made)


def test_a_paused_batch_blocks_nothing_under_its_key() -> None:
    def keyed(limit: int, priority: int = 0) -> NewTask:
        options = Options(concurrency_limit=limit)
        return NewTask("echo", b"{}", priority=priority, concurrency_key="lock", options=options)

    made = rig()
    made.submit(keyed(3))
    number = made.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    made.step(StageRows(None, number, keyed(1, 2), [b"{}"]), SealBatch(None, number))
    made.submit(keyed(3))
    assert len(made.works) == 1
    made.step(Act(None, "pause", Scope("batch", number)))
    assert len(made.works) == 2
    made.submit(keyed(3))
    assert len(made.works) == 3

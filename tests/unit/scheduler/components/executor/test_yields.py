"""Which call is suspended, which resumes next, and which is preempted."""

import pytest

from tests.unit.scheduler.components.executor.tasks import ready
from wsaios.kernel.policy import FairShare, Mlfq, Ordering
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import PRIORITY_CLASSES, HandlerSpec, LaneKind, LaneSpec, Shard, Task, effective
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.preemption import YIELD_TIMEOUT_US
from wsaios.scheduler.components.executor.values import Span

MLFQ = Mlfq(quanta_ms=(4.0, 8.0), boost_s=1.0)
FENCE = 1
BULK, DEFAULT, INTERACTIVE = range(len(PRIORITY_CLASSES))


class LaneRig:
    """An executor with one lane, in which calls run and tasks wait."""

    def __init__(self, slots: int, ordering: Ordering | None = None, kind: LaneKind = "async") -> None:
        self.executor = Executor(ordering or Ordering())
        self.executor.lane(LaneSpec("lane", slots, kind))
        self.executor.handler(HandlerSpec("work", "lane", preemptible=True))
        self.yields = self.executor.yields
        self.shards: dict[tuple[int, str], Shard] = {}

    def shard(self, priority_class: int, tenant: str = "default") -> Shard:
        return self.shards.setdefault(
            (priority_class, tenant),
            Shard(len(self.shards) + 1, "lane", tenant, "work", 0, "", priority_class=priority_class),
        )

    def sits(
        self, number: int, key: int, priority_class: int = DEFAULT, *, tenant: str = "default", at_us: int = 0
    ) -> Task:
        """A task that runs and may have to make room."""
        task, shard = ready(number, key), self.shard(priority_class, tenant)
        task.state, task.shard = State.RUNNING, shard.id
        self.executor.slots.take("lane", shard, [(number, FENCE)], effective(None, None), at_us)
        self.executor.preemption.add("lane", (number, FENCE), key)
        return task

    def suspend(self, task: Task, now_us: int = 0, *, used_up: bool = False) -> None:
        shard = next(shard for shard in self.shards.values() if shard.id == task.shard)
        self.yields.suspend((task.id, task.fence), task, shard, now_us, used_up=used_up)

    def waits(self, number: int, key: int, priority_class: int = DEFAULT, *, tenant: str = "default") -> ShardWindow:
        task, shard = ready(number, key), self.shard(priority_class, tenant)
        task.shard = shard.id
        self.executor.offer(task, shard)
        return self.executor.windows[shard.id]

    def asked(self, now_us: int) -> list[int]:
        """The numbers of those that are asked to make room now."""
        self.executor.preemption.begin()
        window = next(self.executor.preemption.waiting("lane", now_us), None)
        if window is None:
            return []
        refs, _ = self.executor.preemption.victims("lane", window, 0, window.ready(10), now_us)
        for ref in refs:
            reservation = self.executor.slots.reservation(ref)
            assert reservation is not None
            assert reservation.yield_state is not None
            reservation.yield_state.asked_us = now_us
        return [number for number, _ in refs]


def test_a_suspended_call_has_no_slot_and_resumes_from_its_position() -> None:
    lane_rig = LaneRig(1)
    task = lane_rig.sits(1, 10)
    assert lane_rig.executor.slots.free("lane") == 0

    lane_rig.suspend(task)
    assert lane_rig.executor.slots.free("lane") == 1
    lane_rig.waits(2, 20)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert (call.ref, call.place) == ((1, FENCE), (10, 1))
    assert lane_rig.yields.within("lane", Span((20, 2), None)) == Span((10, 1), None)

    assert lane_rig.yields.resume(call.ref, 5) is None
    assert lane_rig.executor.slots.free("lane") == 0
    assert lane_rig.yields.next_to_resume("lane") is None


def test_a_suspended_call_waits_behind_higher_priority_work() -> None:
    lane_rig = LaneRig(1)
    lane_rig.suspend(lane_rig.sits(1, 10))
    lane_rig.waits(2, 5)
    assert lane_rig.yields.next_to_resume("lane") is None


def test_a_call_that_used_its_quantum_is_demoted_with_a_longer_one_and_a_preempted_call_is_not() -> None:
    lane_rig = LaneRig(1, Ordering(MLFQ))
    task = lane_rig.sits(1, 10)
    assert lane_rig.yields.quantum_us() == 4000
    lane_rig.suspend(task, 100)
    assert lane_rig.yields.resume((1, FENCE), 200) == 4000

    lane_rig.suspend(task, 300, used_up=True)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert call.key == 1_000_000 + 300
    assert lane_rig.yields.resume((1, FENCE), 400) == 8000
    lane_rig.suspend(task, 500, used_up=True)
    assert lane_rig.yields.resume((1, FENCE), 600) == 8000


def test_a_suspended_call_can_be_repositioned() -> None:
    lane_rig = LaneRig(2, Ordering(MLFQ))
    suspend, runs = lane_rig.sits(1, 10), lane_rig.sits(2, 20)
    lane_rig.suspend(suspend, used_up=True)

    lane_rig.yields.renew((suspend.id, suspend.fence), 7)
    lane_rig.yields.renew((runs.id, runs.fence), 3)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert call.place == (7, 1)
    assert lane_rig.yields.resume(call.ref, 0) == 4000
    lane_rig.suspend(runs)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert call.place == (3, 2)


def test_the_least_served_tenant_resumes_first() -> None:
    lane_rig = LaneRig(4, Ordering(MLFQ, FairShare()))
    many, one = lane_rig.sits(1, 10, tenant="many"), lane_rig.sits(2, 20, tenant="one")
    lane_rig.suspend(one, 1000)
    lane_rig.suspend(many, 9000)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert call.ref == (2, FENCE)
    # As many tasks as one would start whose turn it is now: then it may be the other one's.
    assert lane_rig.yields.within("lane", Span(None, None)) == Span((20, 2), 1)

    # What has not begun waits for its tenant's turn too, whatever its place.
    lane_rig.waits(3, 1, tenant="many")
    assert lane_rig.yields.next_to_resume("lane") == call
    lane_rig.yields.resume(call.ref, 9000)
    lane_rig.suspend(one, 99_000)
    assert lane_rig.yields.next_to_resume("lane") is None


def test_a_tenant_that_comes_later_has_no_credit_for_what_a_call_had_before() -> None:
    lane_rig = LaneRig(1, Ordering(MLFQ, FairShare()))
    task = lane_rig.sits(1, 10, tenant="many")
    lane_rig.suspend(task, 50_000)
    lane_rig.yields.resume((1, FENCE), 50_000)
    lane_rig.waits(2, 20, tenant="new")
    lane_rig.suspend(task, 50_000)
    call = lane_rig.yields.next_to_resume("lane")
    assert call is not None
    assert call.ref == (1, FENCE)


def test_a_call_that_also_awaits_has_no_slot_until_both_are_over() -> None:
    lane_rig = LaneRig(1)
    lane_rig.suspend(lane_rig.sits(1, 10))
    slots = lane_rig.executor.slots
    slots.set_released((1, FENCE), released=True, now_us=1)
    lane_rig.yields.resume((1, FENCE), 2)
    assert slots.free("lane") == 1
    slots.set_released((1, FENCE), released=False, now_us=3)
    assert slots.free("lane") == 0


def test_the_latest_call_of_the_lowest_class_is_preempted() -> None:
    lane_rig = LaneRig(4)
    lane_rig.sits(1, 50, BULK, at_us=1)
    lane_rig.sits(2, 50, BULK, at_us=2)
    lane_rig.sits(3, 50, DEFAULT, at_us=3)
    lane_rig.sits(4, 50, INTERACTIVE, at_us=4)
    lane_rig.waits(5, 10, INTERACTIVE)
    assert lane_rig.asked(0) == [2]
    # One waits, and one is on its way.
    assert lane_rig.asked(1) == []
    lane_rig.waits(6, 11, INTERACTIVE)
    lane_rig.waits(7, 12, INTERACTIVE)
    assert lane_rig.asked(2) == [1, 3]


def test_a_call_that_outranks_the_waiting_task_or_has_no_slot_is_not_preempted() -> None:
    lane_rig = LaneRig(3)
    lane_rig.sits(1, 5, BULK)
    lane_rig.suspend(lane_rig.sits(2, 50, BULK))
    lane_rig.sits(3, 50, BULK)
    lane_rig.executor.slots.set_released((3, FENCE), released=True, now_us=0)
    lane_rig.executor.slots.limit("lane", 1, {})
    lane_rig.waits(4, 10, INTERACTIVE)
    assert lane_rig.asked(0) == []


def test_nothing_is_preempted_while_a_slot_is_free() -> None:
    lane_rig = LaneRig(2)
    lane_rig.sits(1, 50, BULK)
    lane_rig.waits(2, 10, INTERACTIVE)
    assert lane_rig.asked(0) == []


@pytest.mark.parametrize("kind", ["async", "process"])
def test_a_coroutine_that_does_not_react_keeps_no_other_from_being_asked_and_a_process_ends(kind: LaneKind) -> None:
    lane_rig = LaneRig(2, kind=kind)
    lane_rig.sits(1, 50, BULK, at_us=1)
    lane_rig.sits(2, 50, BULK, at_us=2)
    lane_rig.waits(3, 10, INTERACTIVE)
    assert lane_rig.asked(1000) == [2]
    assert lane_rig.executor.preemption.next_us() == (1000 + YIELD_TIMEOUT_US if kind == "async" else None)

    assert lane_rig.asked(999 + YIELD_TIMEOUT_US) == []
    assert lane_rig.executor.preemption.next_us() == (1000 + YIELD_TIMEOUT_US if kind == "async" else None)
    assert lane_rig.asked(1000 + YIELD_TIMEOUT_US) == ([1] if kind == "async" else [])
    # There is no other call to preempt.
    assert lane_rig.asked(1001 + YIELD_TIMEOUT_US) == []
    assert lane_rig.executor.preemption.next_us() is None


def test_a_call_that_yielded_may_be_preempted_again() -> None:
    lane_rig = LaneRig(1)
    task = lane_rig.sits(1, 50, BULK)
    lane_rig.waits(2, 10, INTERACTIVE)
    assert lane_rig.asked(0) == [1]
    lane_rig.suspend(task, 1)
    lane_rig.yields.resume((1, FENCE), 2)
    assert lane_rig.asked(3) == [1]


def test_calls_that_are_over_are_forgotten() -> None:
    lane_rig = LaneRig(1)
    for number in range(1, 1000):
        lane_rig.sits(number, 50, BULK)
        lane_rig.executor.slots.leave((number, FENCE), 1)
    assert len(lane_rig.executor.preemption.preemptible["lane"]) < 100
    lane_rig.waits(1000, 10, INTERACTIVE)
    assert lane_rig.asked(0) == []
    assert not lane_rig.executor.preemption.preemptible["lane"]


def test_another_executor_takes_over_suspended_and_preemptible_calls() -> None:
    before, after = LaneRig(2), LaneRig(2)
    before.suspend(before.sits(1, 50, BULK), 5)
    before.sits(2, 60, BULK)
    after.executor.slots.inherit(before.executor.slots)
    after.yields.inherit(before.yields)
    after.executor.preemption.inherit(before.executor.preemption)

    assert after.executor.slots.free("lane") == 1
    call = after.yields.next_to_resume("lane")
    assert call is not None
    assert call.place == (50, 1)
    after.yields.resume(call.ref, 6)
    after.waits(3, 55, INTERACTIVE)
    # The other one is better than what waits.
    assert after.asked(7) == [2]

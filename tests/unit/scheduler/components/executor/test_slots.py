"""Slots against a plain count: every attempt leaves once; a slot is free once all its attempts left or stand aside."""

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from wsaios.kernel.tasks.limit import Limit, Rate
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Effective, Options, Shard, effective
from wsaios.scheduler.components.executor.limits import limiters
from wsaios.scheduler.components.executor.ordering.timings import Timings
from wsaios.scheduler.components.executor.slots import Slots

LANES = ("default", "thread")
Ref = tuple[int, int]


def options(limit: int) -> Effective:
    return effective(Options(concurrency_limit=limit), None)


def slots() -> Slots:
    return Slots(Timings(lambda _: None))


class SlotsMachine(RuleBasedStateMachine):
    """Calls by number: their lane, their key and the attempts that hold a slot."""

    def __init__(self) -> None:
        super().__init__()
        self.slots = slots()
        self.limits = {"default": 3, "thread": 1}
        for lane, count in self.limits.items():
            self.slots.limit(lane, count, {})
        self.calls: list[tuple[str, str, set[Ref]]] = []
        self.key_limits: list[int] = []
        self.gone: list[Ref] = []
        self.released: set[Ref] = set()
        self.number = 0

    @rule(
        lane=st.sampled_from(LANES), key=st.sampled_from(("", "a", "b")), size=st.integers(1, 4), most=st.integers(1, 9)
    )
    def a_call_takes_a_slot(self, lane: str, key: str, size: int, most: int) -> None:
        refs = [(self.number + place, 7) for place in range(size)]
        self.number += size
        self.slots.take(lane, Shard(1, lane, "t", "h", 0, key), refs, options(most), 0)
        self.calls.append((lane, key, set(refs)))
        self.key_limits.append(most)

        reservation = self.slots.reservation(refs[0])
        assert reservation is not None
        assert (reservation.key, reservation.size) == (key, size)

    @precondition(lambda self: any(left for _, _, left in self.calls))
    @rule(data=st.data())
    def an_attempt_leaves(self, data: st.DataObject) -> None:
        sitting = sorted(ref for _, _, left in self.calls for ref in left)
        ref = data.draw(st.sampled_from(sitting))
        reservation = self.slots.leave(ref, 0)

        assert reservation is not None
        assert self.slots.reservation(ref) is None
        for _, _, left in self.calls:
            left.discard(ref)
        self.gone.append(ref)

    @precondition(lambda self: self.gone)
    @rule(data=st.data())
    def an_attempt_that_left_leaves_again(self, data: st.DataObject) -> None:
        assert self.slots.leave(data.draw(st.sampled_from(self.gone)), 0) is None

    @precondition(lambda self: any(left for _, _, left in self.calls))
    @rule(data=st.data(), released=st.booleans())
    def a_call_stands_aside_or_comes_back(self, data: st.DataObject, released: bool) -> None:
        left = data.draw(st.sampled_from([left for _, _, left in self.calls if left]))
        self.slots.set_released(min(left), released=released, now_us=0)
        self.released = self.released | left if released else self.released - left

    @rule()
    def one_that_never_sat_leaves(self) -> None:
        assert self.slots.leave((self.number + 1000, 1), 0) is None
        self.slots.set_released((self.number + 1000, 1), released=True, now_us=0)

    @rule(lane=st.sampled_from(LANES), count=st.integers(0, 4))
    def a_lane_gets_another_number(self, lane: str, count: int) -> None:
        self.limits[lane] = count
        self.slots.limit(lane, count, {})

    @rule()
    def another_core_takes_over(self) -> None:
        old, self.slots = self.slots, slots()
        for lane, count in self.limits.items():
            self.slots.limit(lane, count, {})
        self.slots.inherit(old)

    @invariant()
    def everything_is_counted(self) -> None:
        occupied = {
            lane: sum(name == lane and bool(left - self.released) for name, _, left in self.calls) for lane in LANES
        }
        for lane, count in self.limits.items():
            assert self.slots.slots(lane) == count
            assert self.slots.free(lane) == max(0, count - occupied[lane])
            assert self.slots.free(lane, 5) == max(0, count + 5 - occupied[lane])
        assert self.slots.taken() == sum(occupied.values())
        for key in ("a", "b"):
            taken = sum(len(left) for _, name, left in self.calls if name == key)
            limits = [
                most for (_, name, left), most in zip(self.calls, self.key_limits, strict=True) if name == key and left
            ]
            assert self.slots.key_taken(key) == taken
            assert self.slots.key_room(key, 5) == min([5, *limits]) - taken
        assert sorted(self.slots) == sorted(ref for _, _, left in self.calls for ref in left)


TestSlots = SlotsMachine.TestCase


def test_prefetched_calls_count_as_a_fraction_of_a_slot() -> None:
    timings = Timings(lambda _: None)
    one = Slots(timings)
    one.limit("thread", 1, {})
    shard = Shard(1, "thread", "t", "h", 0, "")
    for number in range(8):
        one.take("thread", shard, [(number, 1)], options(1), 0)
    # A call a millisecond, each after eight of them had been handed out.
    for number in range(8, 500):
        one.leave((number - 8, 1), (number - 7) * 1000)
        one.take("thread", shard, [(number, 1)], options(1), (number - 7) * 1000)
    assert 950 < timings.run_us("h") < 1050


def test_a_long_call_with_its_own_slot_counts_fully_beside_prefetched_short_ones() -> None:
    timings = Timings(lambda _: None)
    two = Slots(timings)
    two.limit("thread", 2, {})
    long, short = (Shard(number, "thread", "t", name, 0, "") for number, name in ((1, "long"), (2, "short")))
    two.take("thread", long, [(0, 1)], options(1), 0)
    for number in range(1, 101):
        two.take("thread", short, [(number, 1)], options(1), 0)
    two.leave((0, 1), 1_000_000)
    assert timings.run_us("long") == 1_000_000


def test_a_tenant_is_charged_for_run_time_and_not_for_time_waiting_behind_others() -> None:
    timings = Timings(lambda _: None)
    timings.records_shares = True
    one = Slots(timings)
    one.limit("thread", 1, {})
    long, short = (Shard(number, "thread", name, name, 0, "") for number, name in ((1, "long"), (2, "short")))
    one.take("thread", long, [(0, 1)], options(1), 0)
    for number in range(1, 11):
        one.take("thread", short, [(number, 1)], options(1), 0)
    one.leave((0, 1), 5_000, 5_000)
    for number in range(1, 11):
        one.leave((number, 1), 5_000 + 100 * number, 100)
    assert (timings.run_us("long"), timings.run_us("short")) == (5_000, 100)
    assert round(timings.share("short", 6_000), 3) == round(1_000 / 6_000, 3)


def test_a_tenant_is_not_charged_for_the_time_its_callback_receivers_take() -> None:
    timings = Timings(lambda _: None)
    timings.records_shares = True
    one = Slots(timings)
    one.limit("thread", 9, {})
    for number, (tenant, handler) in enumerate([("a", "work"), ("a", CALLBACK_HANDLER), ("b", "work")]):
        one.take("thread", Shard(number, "thread", tenant, handler, 0, ""), [(number, 1)], options(1), 0)
    for number, ran_us in enumerate([1_000, 15_000_000, 1_000]):
        one.leave((number, 1), ran_us, ran_us)
    assert round(timings.share("a", 1_000), 3) == 0.5


@pytest.mark.parametrize("limit", [Limit("key:*", {"tasks": 3}), Limit("key:*", rates={"requests": Rate(3, 1.0)})])
def test_limits_of_keys_that_are_met_once_do_not_stay(limit: Limit, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limiters, "_MAX_CACHED_SCOPES", 64)
    here, now_us = slots(), 1_700_000_000_000_000
    here.limit("default", 1, {})
    here.limiters.configure([limit])
    for number in range(1000):
        here.take("default", Shard(number, "", "t", "echo", 0, f"customer {number}"), [(number, 1)], options(1), now_us)
        here.limiters.usage.facts_to_store(now_us)
        now_us += 100_000
        here.leave((number, 1), now_us)
    assert len(here.limiters.limiters) <= 64 + 20

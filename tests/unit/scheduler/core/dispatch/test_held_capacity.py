"""What of a limit is left to a better task that waits for something else as well, and who has it until then."""

from collections import Counter
from collections.abc import Callable
from random import Random

import pytest

from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.kernel.policy import FairShare, Fcfs, Ordering
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Reorder, Reported, SetLimits, Submit
from wsaios.kernel.tasks.limit import Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options

SPECS = (
    LaneSpec("default", 100),
    LaneSpec("narrow", 1),
    HandlerSpec("mail", "default"),
    HandlerSpec("ask", "default"),
    HandlerSpec("train", "narrow"),
)
LIMITS = [Limit("tenant:acme", {"tasks": 1}), Limit("handler:ask", rates={"requests": Rate(1, 3600)})]
MAIL_US = 100_000
HOUR_US = 3_600_000_000


def task(handler: str, tenant: str = "acme", priority: int = 0) -> NewTask:
    return NewTask(handler, b"{}", tenant=tenant, priority=priority)


class Day:
    """One task of acme may run. Calls take as long as `took_us` says; one that says 0 goes on for ever."""

    def __init__(self, took_us: Callable[[str], int]) -> None:
        self.rig = Rig(SPECS)
        self.rig.step(SetLimits("set", LIMITS))
        self.began: list[int] = []
        self._took_us = took_us
        self._ends: dict[tuple[int, int], int] = {}
        # How long a mail takes is known from a first one; the second runs.
        self.submit(task("mail"))
        self.until(NOW_US + MAIL_US)
        self.submit(task("mail"))

    def submit(self, *tasks: NewTask) -> list[int]:
        ids = self.rig.submit(*tasks)
        self._begin()
        return ids

    def until(self, at_us: int) -> None:
        """Let calls end, and wake the core whenever it wants to be."""
        while True:
            wake_us = self.rig.core.wake_us()
            ends = sorted((end_us, ref) for ref, end_us in self._ends.items())
            if wake_us is not None and wake_us <= at_us and (not ends or wake_us < ends[0][0]):
                self.rig.now_us = max(wake_us, self.rig.now_us)
                self.rig.step()
            elif ends and ends[0][0] <= at_us:
                self.rig.now_us, ref = ends[0]
                del self._ends[ref]
                self.rig.step(Reported(None, [Ended(*ref, Verdict.SUCCEEDED, b"1")]))
            else:
                self.rig.now_us = at_us
                return
            self._begin()

    def _begin(self) -> None:
        for work in self.rig.works:
            attempt, took_us = work.attempts[0], self._took_us(work.handler)
            self.began.append(attempt.task)
            if took_us:
                self._ends[attempt.task, attempt.fence] = self.rig.now_us + took_us
        self.rig.works.clear()

    def why(self, number: int) -> str:
        core = self.rig.core
        held = core.executor.arbiter.why(core.executor.windows[core.table.tasks[number].shard], self.rig.now_us)
        assert held is not None
        return held.detail


@pytest.fixture
def day() -> Day:
    return Day({"mail": MAIL_US, "ask": 50_000, "train": 0}.__getitem__)


def test_a_better_task_that_waits_for_an_hour_reserves_no_capacity_until_then(day: Day) -> None:
    (best,) = day.submit(task("ask", priority=5))
    day.submit(task("ask", "other"))
    day.submit(*[task("mail")] * 200)
    day.until(NOW_US + 22_000_000)
    assert len(day.began) > 200
    # When its hour is over it finds its place.
    day.until(NOW_US + HOUR_US + HOUR_US // 30 - 1_000_000)
    day.submit(*[task("mail")] * 300)
    day.until(NOW_US + HOUR_US + HOUR_US // 30 + 2_000_000)
    assert best in day.began
    assert len(day.began) < 400


def test_a_long_call_in_one_lane_blocks_nothing_in_another(day: Day) -> None:
    day.submit(task("train", priority=5))
    day.submit(task("train", "other"))
    day.submit(*[task("mail")] * 200)
    day.until(NOW_US + 22_000_000)
    assert len(day.began) > 200


def test_why_says_what_the_better_task_waits_for_and_an_unknown_duration_counts_as_a_minute(day: Day) -> None:
    day.submit(task("train", priority=5))
    day.submit(task("train", "other"))
    day.until(NOW_US + 2_000_000)
    (new,) = day.submit(task("ask"))
    assert day.why(new) == (
        "another task goes first under limit 'tenant:acme', and is itself waiting: a slot of lane 'narrow'"
    )
    day.until(NOW_US + 58_000_000)
    assert new not in day.began
    day.until(NOW_US + 62_000_000)
    assert new in day.began


@pytest.mark.parametrize("seed", range(6))
def test_a_better_task_has_its_turn_however_wrong_what_was_expected_is(seed: int) -> None:
    """Most calls are short and some are long, so that the mean is that of none."""
    injector = Random(seed)
    day = Day(lambda handler: injector.choice((2_000, 2_000, 2_000, 900_000 if handler == "mail" else 300_000)))
    day.submit(*[task("train", "other")] * 2000, *[task("mail")] * 2000)
    day.until(day.rig.now_us + 2_000_000)
    (best,) = day.submit(task("train", priority=5))
    day.until(day.rig.now_us + 60_000_000)
    assert best in day.began


def test_under_fair_share_no_task_waits_for_one_whose_turn_is_later() -> None:
    rig = Rig([LaneSpec("default", 10), *(HandlerSpec(name, "default") for name in ("ask", "train", "mail", "chat"))])
    rig.step(Reorder(None, Ordering(fair=FairShare())))
    for handler, took_us in (("ask", 100_000_000), ("train", 1_000_000_000), ("mail", 1000)):
        # How long they take is known, and so has each tenant had something.
        rig.submit(task(handler, tenant=handler))
        rig.now_us += took_us
        rig.end()
    rig.step(SetLimits(None, [Limit("lane:default", {"tasks": 3}), Limit("handler:ask", {"tasks": 1})]))
    rig.submit(task("ask", "ask"))
    rig.submit(task("chat", "chat"))
    (first,) = rig.works[-1].attempts
    rig.submit(task("chat", "chat"))
    rig.submit(task("ask", "ask"))
    rig.submit(task("train", "train"))
    rig.now_us += 2_000_000
    over = Ended(first.task, first.fence, Verdict.SUCCEEDED, b"1")
    rig.step(Reported(None, [over]), Submit(None, [task("mail", "mail")]))
    assert [work.handler for work in rig.works] == ["ask", "chat", "chat", "mail"]


def test_under_fair_share_a_task_that_cannot_start_does_not_represent_its_class() -> None:
    rig = Rig([*SPECS, LaneSpec("one", 1), HandlerSpec("chat", "one")])
    rig.step(Reorder(None, Ordering(fair=FairShare())), SetLimits(None, [Limit("tenant:busy", {"tasks": 1})]))
    rig.submit(task("mail", "busy"), task("chat", "zoe", 60))
    rig.submit(task("chat", "busy", -40))
    (old,) = rig.submit(task("chat", "cem", 40))
    rig.now_us += 4 * HOUR_US
    rig.submit(task("chat", "zoe", 60))
    (call,) = rig.works[1].attempts
    rig.step(Reported(None, [Ended(call.task, call.fence, Verdict.SUCCEEDED, b"1")]))
    assert [attempt.task for attempt in rig.works[-1].attempts] == [old]


def test_under_fair_share_reservations_form_no_cycle() -> None:
    rig = Rig(
        [
            LaneSpec("one", 10),
            LaneSpec("two", 10),
            *(HandlerSpec(name, "one") for name in "ab"),
            HandlerSpec("y", "two"),
        ]
    )

    def submit(handler: str, tenant: str, key: str = "", priority: int = 49) -> int:
        new = NewTask(handler, b"{}", tenant=tenant, concurrency_key=key, priority=priority)
        new.options = Options(concurrency_limit=10)
        return rig.submit(new)[0]

    def end(number: int) -> None:
        rig.now_us += 1000
        (ref,) = [attempt for work in rig.works for attempt in work.attempts if attempt.task == number]
        rig.step(Reported(None, [Ended(ref.task, ref.fence, Verdict.SUCCEEDED, b"1")]))

    rig.step(Reorder(None, Ordering(fair=FairShare())))
    first = submit("b", "ann")
    rig.now_us += 100_000_000
    end(first)
    rig.step(SetLimits(None, [Limit(name, {"tasks": 1}) for name in ("handler:a", "tenant:ann", "key:k")]))
    # Each of the later ones waits for what an early one has, and then for the next limit.
    first, waits = submit("b", "cem", "k"), [submit("y", "ann", "k", 20)]
    second = submit("b", "ann")
    waits.append(submit("a", "ann", "", 30))
    third = submit("a", "cem")
    waits.append(submit("a", "bob", "k", 10))
    end(second)
    rig.now_us += 2_000_000
    end(first)
    end(third)
    assert [attempt.task for work in rig.works for attempt in work.attempts if attempt.task in waits]


@pytest.mark.parametrize("size, key", [(1, ""), (2, ""), (1, "lock")])
def test_a_new_tenant_has_no_credit_for_earlier_time(size: int, key: str) -> None:
    rig = Rig([LaneSpec("default", 1), HandlerSpec("work", "default", size, 0)])
    rig.step(Reorder(None, Ordering(Fcfs(), FairShare())))

    def submit(tenant: str, calls: int) -> None:
        options = Options(concurrency_limit=10)
        rig.submit(*[NewTask("work", b"{}", tenant=tenant, concurrency_key=key, options=options)] * (calls * size))

    def served() -> str:
        (work,) = rig.works
        reservation = rig.core.executor.slots.reservation((work.attempts[0].task, work.attempts[0].fence))
        assert reservation is not None
        rig.now_us += 1_000_000
        rig.end()
        return reservation.shard.tenant

    submit("old", 100)
    for _ in range(50):
        served()
    submit("new", 50)
    turns = Counter(served() for _ in range(40))
    assert abs(turns["old"] - turns["new"]) <= 2

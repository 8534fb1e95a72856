"""Where tenants take turns: what `why` says of how many start before a task, beside how many do."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.limit import Limit, Rate
from wsaios.kernel.policy import FairShare, Ordering
from wsaios.kernel.ports.engine import Ended, Report, Verdict
from wsaios.kernel.ports.events import Reorder, Reported, SetLimits
from wsaios.kernel.task import HandlerSpec, LaneSpec, NewTask
from wsaios.kernel.views import Why
from wsaios.scheduler.components.executor import ready_index
from wsaios.scheduler.service.inspect import Inspector
from wsaios.simulation.clock import SimClock

SECOND_US = 1_000_000
SECONDS = {"brief": 1, "long": 4}


class Hall:
    """A lane of two slots."""

    def __init__(self, weights: dict[str, float] | None = None, *limits: Limit) -> None:
        self.rig = Rig([LaneSpec("default", 2), *(HandlerSpec(name, "default") for name in SECONDS)])
        self.rig.step(Reorder(None, Ordering(fair=FairShare(weights or {}))), SetLimits(None, list(limits)))
        self.order: list[int] = []
        self.left: dict[int, int] = {}

    def come(self, tenant: str, count: int = 1, priority: int = 0, handler: str = "brief") -> int:
        """The number of the last one."""
        return self.rig.submit(*[NewTask(handler, b"{}", tenant=tenant, priority=priority)] * count)[-1]

    def go_on(self, seconds: int = 1) -> None:
        for _ in range(seconds):
            self.rig.now_us += SECOND_US
            ended: list[Report] = []
            for work in [*self.rig.works]:
                (attempt,) = work.attempts
                if attempt.task not in self.left:
                    self.order.append(attempt.task)
                left = self.left[attempt.task] = self.left.get(attempt.task, SECONDS[work.handler]) - 1
                if not left:
                    self.rig.works.remove(work)
                    ended.append(Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1"))
            self.rig.step(Reported(None, ended))

    async def why(self, number: int) -> Why:
        async def read(ask: Callable[..., Any], *arguments: Any) -> Any:
            return ask(*arguments)

        reads, clock = self.rig.ledger.reads(), SimClock(self.rig.now_us)
        return await Inspector(reads, read, lambda: self.rig.core, clock).why(number)

    async def said(self, number: int) -> int:
        """How many `why` says will start before it."""
        why = await self.why(number)
        assert why.ahead is not None
        return why.ahead

    def was(self, number: int) -> int:
        """How many do."""
        begun = {*self.left, *(work.attempts[0].task for work in self.rig.works)}
        while number not in self.left:
            self.go_on()
        return len([each for each in self.order[: self.order.index(number)] if each not in begun])


async def test_one_of_a_new_tenant_is_next_however_many_of_others_wait() -> None:
    hall = Hall()
    hall.come("many", 200)
    hall.come("some", 50)
    hall.go_on(10)
    new = hall.come("new")
    assert await hall.said(new) == hall.was(new) == 0


async def test_a_tenant_that_had_much_waits_until_others_have_had_as_much() -> None:
    hall = Hall()
    hall.come("much", 100)
    hall.come("few")
    hall.go_on(20)
    hall.come("many", 100)
    hall.come("few", 3)
    last = hall.come("much")
    assert await hall.said(last) == pytest.approx(hall.was(last), abs=2)


@pytest.mark.parametrize("tenant", ["light", "heavy"])
async def test_turns_go_by_weight(tenant: str) -> None:
    hall = Hall({"heavy": 3.0})
    last = {name: hall.come(name, 30) for name in ("heavy", "light")}
    for name in last:
        hall.come(name, 200)
    hall.go_on(3)
    assert await hall.said(last[tenant]) == pytest.approx(hall.was(last[tenant]), abs=2)


async def test_calls_that_take_longer_use_up_more_of_a_turn() -> None:
    hall = Hall()
    hall.come("slow", 60, handler="long")
    last = hall.come("quick", 60)
    hall.go_on(12)
    assert await hall.said(last) == pytest.approx(hall.was(last), abs=2)


@pytest.mark.parametrize("priority", [-60, 0, 60])
async def test_between_classes_of_work_the_place_counts_as_well(priority: int) -> None:
    hall = Hall()
    for each in (-60, 0, 60):
        hall.come("mixed", 20, each)
    hall.go_on(5)
    hall.come("other", 10)
    new = hall.come("new", 5, priority)
    assert await hall.said(new) == pytest.approx(hall.was(new), abs=2)


async def test_tenants_take_turns_under_a_limit_as_well() -> None:
    hall = Hall({}, Limit("handler:brief", {"tasks": 1}))
    hall.come("many", 200)
    hall.go_on(10)
    new = hall.come("new", 5)
    assert await hall.said(new) == pytest.approx(hall.was(new), abs=2)


async def test_only_what_is_first_counts_whatever_else_these_tenants_wait_for() -> None:
    hall = Hall()
    for handler in SECONDS:
        hall.come("before", 2, handler=handler)
    hall.go_on(6)
    hall.come("other", 10, handler="long")
    hall.come("other", 100)
    last = hall.come("own", 10, handler="long")
    hall.come("own", 100)
    assert await hall.said(last) == pytest.approx(hall.was(last), abs=2)


async def test_what_is_not_in_memory_counts_as_well(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ready_index, "ROOM", 64)
    hall = Hall()
    hall.come("much", 300)
    hall.go_on(100)
    last = hall.come("much")
    hall.come("many", 90)
    assert await hall.said(last) == pytest.approx(hall.was(last), abs=2)


@pytest.mark.parametrize("others", [0, 60])
@pytest.mark.parametrize(
    "key, bounds", [("door", {}), ("", {"running": {"tasks": 1}}), ("", {"rates": {"requests": Rate(1, 0.95)}})]
)
async def test_the_start_behind_a_limit_or_key_is_foreseen(key: str, bounds: dict[str, Any], others: int) -> None:
    hall = Hall(None, Limit("handler:brief", **bounds))
    hall.rig.step(Reorder(None, Ordering()))
    hall.rig.submit(*[NewTask("brief", b"{}", tenant="early", concurrency_key=key)] * 33)
    hall.go_on(2)
    hall.rig.submit(*[NewTask("long", b"{}", priority=-9)] * others)
    asked_us = hall.rig.now_us
    (last,) = hall.rig.submit(NewTask("brief", b"{}", concurrency_key=key, deadline_us=asked_us + 9 * SECOND_US))
    why = await hall.why(last)
    hall.was(last)
    assert (why.ahead, why.in_time) == (30, False)
    assert why.starts_in_s == pytest.approx((hall.rig.now_us - asked_us) / SECOND_US, rel=0.1)


async def test_rows_that_share_a_call_are_foreseen_as_one() -> None:
    hall = Hall()
    hall.rig = rig = Rig([LaneSpec("default", 1), HandlerSpec("embed", "default", 32)])
    rows = rig.submit(*[NewTask("embed", b"{}")] * (12 * 32 + 1))
    rig.now_us += SECOND_US
    rig.end()
    said = [await hall.why(row) for row in (rows[64], rows[-1])]
    assert [why.ahead for why in said] == [0, 320]
    assert [why.starts_in_s for why in said] == pytest.approx([1, 11], rel=0.01)


@pytest.mark.parametrize("rate", [Rate(1, 10), Rate(1, 10, burst=1)])
async def test_a_question_that_was_asked_before_the_last_start_frees_nothing_of_a_rate(rate: Rate) -> None:
    hall = Hall(None, Limit("handler:brief", rates={"requests": rate}))
    last = hall.come("one", 2)
    hall.rig.now_us -= 9 * SECOND_US
    await hall.why(last)
    hall.rig.now_us += 11 * SECOND_US
    hall.come("other", priority=9)
    assert len(hall.rig.works) == 1

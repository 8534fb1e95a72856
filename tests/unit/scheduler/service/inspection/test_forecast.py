"""Where tenants take turns: what `why` says of how many start before a task, beside how many do."""

from collections.abc import Callable
from typing import Any

import pytest

from tests.doubles.clock import SimClock
from tests.unit.scheduler.rig import Rig
from wsaios.kernel.policy import FairShare, Ordering
from wsaios.kernel.ports.engine import Ended, Report, Verdict
from wsaios.kernel.ports.events import Reorder, Reported, SetLimits
from wsaios.kernel.reports.views import Why
from wsaios.kernel.tasks.limit import Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.components.executor import ready_index
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.async_reads import AsyncReads

SECOND_US = 1_000_000
SECONDS = {"brief": 1, "long": 4}


class LaneRig:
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
        return await Inspector(AsyncReads(reads, read), lambda: self.rig.core, clock).why(number)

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
    lane_rig = LaneRig()
    lane_rig.come("many", 200)
    lane_rig.come("some", 50)
    lane_rig.go_on(10)
    new = lane_rig.come("new")
    assert await lane_rig.said(new) == lane_rig.was(new) == 0


async def test_a_tenant_that_had_much_waits_until_others_have_had_as_much() -> None:
    lane_rig = LaneRig()
    lane_rig.come("much", 100)
    lane_rig.come("few")
    lane_rig.go_on(20)
    lane_rig.come("many", 100)
    lane_rig.come("few", 3)
    last = lane_rig.come("much")
    assert await lane_rig.said(last) == pytest.approx(lane_rig.was(last), abs=2)


@pytest.mark.parametrize("tenant", ["light", "heavy"])
async def test_turns_go_by_weight(tenant: str) -> None:
    lane_rig = LaneRig({"heavy": 3.0})
    last = {name: lane_rig.come(name, 30) for name in ("heavy", "light")}
    for name in last:
        lane_rig.come(name, 200)
    lane_rig.go_on(3)
    assert await lane_rig.said(last[tenant]) == pytest.approx(lane_rig.was(last[tenant]), abs=2)


async def test_calls_that_take_longer_use_up_more_of_a_turn() -> None:
    lane_rig = LaneRig()
    lane_rig.come("slow", 60, handler="long")
    last = lane_rig.come("quick", 60)
    lane_rig.go_on(12)
    assert await lane_rig.said(last) == pytest.approx(lane_rig.was(last), abs=2)


@pytest.mark.parametrize("priority", [-60, 0, 60])
async def test_between_classes_of_work_the_place_counts_as_well(priority: int) -> None:
    lane_rig = LaneRig()
    for each in (-60, 0, 60):
        lane_rig.come("mixed", 20, each)
    lane_rig.go_on(5)
    lane_rig.come("other", 10)
    new = lane_rig.come("new", 5, priority)
    assert await lane_rig.said(new) == pytest.approx(lane_rig.was(new), abs=2)


async def test_tenants_take_turns_under_a_limit_as_well() -> None:
    lane_rig = LaneRig({}, Limit("handler:brief", {"tasks": 1}))
    lane_rig.come("many", 200)
    lane_rig.go_on(10)
    new = lane_rig.come("new", 5)
    assert await lane_rig.said(new) == pytest.approx(lane_rig.was(new), abs=2)


async def test_only_what_is_first_counts_whatever_else_these_tenants_wait_for() -> None:
    lane_rig = LaneRig()
    for handler in SECONDS:
        lane_rig.come("before", 2, handler=handler)
    lane_rig.go_on(6)
    lane_rig.come("other", 10, handler="long")
    lane_rig.come("other", 100)
    last = lane_rig.come("own", 10, handler="long")
    lane_rig.come("own", 100)
    assert await lane_rig.said(last) == pytest.approx(lane_rig.was(last), abs=2)


async def test_what_is_not_in_memory_counts_as_well(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ready_index, "ROOM", 64)
    lane_rig = LaneRig()
    lane_rig.come("much", 300)
    lane_rig.go_on(100)
    last = lane_rig.come("much")
    lane_rig.come("many", 90)
    assert await lane_rig.said(last) == pytest.approx(lane_rig.was(last), abs=2)


@pytest.mark.parametrize("others", [0, 60])
@pytest.mark.parametrize(
    "key, bounds", [("lock", {}), ("", {"running": {"tasks": 1}}), ("", {"rates": {"requests": Rate(1, 0.95)}})]
)
async def test_the_start_behind_a_limit_or_key_is_foreseen(key: str, bounds: dict[str, Any], others: int) -> None:
    lane_rig = LaneRig(None, Limit("handler:brief", **bounds))
    lane_rig.rig.step(Reorder(None, Ordering()))
    lane_rig.rig.submit(*[NewTask("brief", b"{}", tenant="early", concurrency_key=key)] * 33)
    lane_rig.go_on(2)
    lane_rig.rig.submit(*[NewTask("long", b"{}", priority=-9)] * others)
    asked_us = lane_rig.rig.now_us
    (last,) = lane_rig.rig.submit(NewTask("brief", b"{}", concurrency_key=key, deadline_us=asked_us + 9 * SECOND_US))
    why = await lane_rig.why(last)
    lane_rig.was(last)
    assert (why.ahead, why.in_time) == (30, False)
    assert why.starts_in_s == pytest.approx((lane_rig.rig.now_us - asked_us) / SECOND_US, rel=0.1)


async def test_rows_that_share_a_call_are_foreseen_as_one() -> None:
    lane_rig = LaneRig()
    lane_rig.rig = rig = Rig([LaneSpec("default", 1), HandlerSpec("embed", "default", 32)])
    rows = rig.submit(*[NewTask("embed", b"{}")] * (12 * 32 + 1))
    rig.now_us += SECOND_US
    rig.end()
    said = [await lane_rig.why(row) for row in (rows[64], rows[-1])]
    assert [why.ahead for why in said] == [0, 320]
    assert [why.starts_in_s for why in said] == pytest.approx([1, 11], rel=0.01)


@pytest.mark.parametrize("rate", [Rate(1, 10), Rate(1, 10, burst=1)])
async def test_a_question_that_was_asked_before_the_last_start_frees_nothing_of_a_rate(rate: Rate) -> None:
    lane_rig = LaneRig(None, Limit("handler:brief", rates={"requests": rate}))
    last = lane_rig.come("one", 2)
    lane_rig.rig.now_us -= 9 * SECOND_US
    await lane_rig.why(last)
    lane_rig.rig.now_us += 11 * SECOND_US
    lane_rig.come("other", priority=9)
    assert len(lane_rig.rig.works) == 1

"""Free capacity under a limit goes to a task that can start, whatever blocks the tasks ahead of it."""

from unittest.mock import patch

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.policy import FairShare, Fcfs, Ordering
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Act, HandlerRegistered, Reorder, Reported, Scope, SetLimits
from wsaios.kernel.tasks.limit import MILLION, Limit, Rate
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.components.executor.ordering.window import ShardWindow

S = 1_000_000


class LaneRig:
    """One task of the tenant x may run at a time."""

    def __init__(self, *lanes: LaneSpec, ordering: Ordering | None = None) -> None:
        handlers = [HandlerSpec(lane.name, lane.name) for lane in lanes]
        self.rig = Rig([*lanes, LaneSpec("side", 9), *handlers, HandlerSpec("side", "side")])
        self.rig.step(Reorder(None, ordering or Ordering()), SetLimits(None, [Limit("tenant:x", {"tasks": 1})]))

    def submit(self, handler: str, tenant: str = "x", priority: int = 0, key: str = "") -> int:
        new = NewTask(handler, b"{}", tenant=tenant, priority=priority, concurrency_key=key)
        return self.rig.submit(new)[0]

    def end(self, *tasks: int) -> None:
        refs = [each for work in self.rig.works for each in work.attempts if each.task in tasks]
        self.rig.step(Reported(None, [Ended(each.task, each.fence, Verdict.SUCCEEDED, b"1") for each in refs]))

    def runs(self, task: int) -> bool:
        return any(each.task == task for work in self.rig.works for each in work.attempts)

    def wait(self, us: int) -> None:
        self.rig.now_us += us
        self.rig.step()


@pytest.mark.parametrize("ordering", [Ordering(), Ordering(fair=FairShare())])
@pytest.mark.parametrize("lanes", [("one",), ("two", "one")])
def test_a_task_that_waits_for_its_key_blocks_no_other(lanes: tuple[str, ...], ordering: Ordering) -> None:
    lane_rig = LaneRig(*(LaneSpec(name, 1) for name in lanes), ordering=ordering)
    lane_rig.submit("side", "y", key="k")
    runs = lane_rig.submit("side")
    lane_rig.submit("one", priority=60, key="k")
    waits = lane_rig.submit(lanes[0])
    others = [lane_rig.submit(name, "z") for name in lanes]
    lane_rig.end(runs)
    lane_rig.wait(2 * S)
    lane_rig.end(*others)
    assert lane_rig.runs(waits)


def test_a_reserved_slot_is_used_though_a_task_without_a_slot_is_first_under_the_limit() -> None:
    lane_rig = LaneRig(LaneSpec("one", 2, reserved={"interactive": 1}), ordering=Ordering(Fcfs()))
    known = lane_rig.submit("one", "z")
    lane_rig.wait(S // 100)
    lane_rig.end(known)
    runs = lane_rig.submit("side")
    lane_rig.submit("one")
    urgent = lane_rig.submit("one", priority=60)
    lane_rig.submit("one", "z")
    lane_rig.wait(S // 10)
    lane_rig.end(runs)
    assert lane_rig.runs(urgent)


def test_short_calls_pass_a_large_one_however_many_wait_that_may_not() -> None:
    rig = Rig([LaneSpec("one", 100), *(HandlerSpec(name, "one") for name in ("long", "short", "big"))])
    rig.step(SetLimits(None, [Limit("lane:one", {"gpu": 4})]))

    def submit(handler: str, gpus: int = 1, tenant: str = "") -> int:
        options = Options(resources=(("gpu", gpus * MILLION),))
        return rig.submit(NewTask(handler, b"{}", tenant=tenant, options=options))[0]

    for handler, took_us in (("short", S), ("long", 7200 * S)):
        submit(handler)
        rig.now_us += took_us
        rig.end()
    for _ in range(3):
        submit("long")
    rig.now_us += 10 * S
    submit("big", 4)
    for number in range(12):
        submit("long", tenant=f"t{number}")
    rig.now_us += 10 * S
    submit("short", tenant="first")
    submit("short", tenant="second")
    (first,) = rig.works[-1].attempts
    rig.now_us += S
    rig.step(Reported(None, [Ended(first.task, first.fence, Verdict.SUCCEEDED, b"1")]))
    for _ in range(60):
        rig.now_us += S
        rig.step()
    assert [work.handler for work in rig.works] == ["long"] * 3 + ["short"] * 2


def test_under_fair_share_a_task_that_must_let_a_better_one_go_first_hides_no_other() -> None:
    lane_rig = LaneRig(LaneSpec("one", 1), ordering=Ordering(fair=FairShare()))

    def beside(handler: str, limit: int, priority: int = 0) -> None:
        new = NewTask(handler, b"{}", tenant="busy", priority=priority, concurrency_key="k")
        new.options = Options(concurrency_limit=limit)
        lane_rig.rig.submit(new)

    beside("side", 2)
    beside("side", 1)
    runs = lane_rig.submit("one", "zoe", 60)
    beside("one", 2, -40)
    old = lane_rig.submit("one", "cem", 40)
    lane_rig.wait(4 * 3600 * S)
    lane_rig.submit("one", "zoe", 60)
    lane_rig.end(runs)
    assert lane_rig.runs(old)


def test_a_micro_batch_that_still_fills_up_leaves_its_place_to_others() -> None:
    rows = [HandlerSpec(name, "one", 4, 30 * S) for name in ("rows", "others")]
    rig = Rig([LaneSpec("one", 9), HandlerSpec("plain", "one"), *rows])
    rig.step(SetLimits(None, [Limit("lane:one", {"tasks": 2})]))
    for handler in ("plain", "plain", "rows", "others", "plain"):
        rig.submit(NewTask(handler, b"{}", priority=0 if handler == "plain" else 5))
    rig.end()
    assert [work.handler for work in rig.works] == ["plain"]


def test_a_handler_that_moved_to_another_lane_holds_nothing_in_the_old_one() -> None:
    handlers = [HandlerSpec(name, "one") for name in ("moves", "stays")]
    rig, gpu = Rig([LaneSpec("one", 5), LaneSpec("two", 1), *handlers, HandlerSpec("long", "two")]), (("gpu", MILLION),)
    rig.step(SetLimits(None, [Limit("lane:one", {"gpu": 1})]))

    def submit(handler: str, priority: int = 0) -> None:
        rig.submit(NewTask(handler, b"{}", priority=priority, options=Options(resources=gpu)))

    for handler, took_us in (("long", S), ("stays", 100 * S)):
        submit(handler)
        rig.now_us += took_us
        rig.end()
    submit("stays")
    runs = rig.ended()
    for handler, priority in (("long", 0), ("moves", 5), ("stays", 0)):
        submit(handler, priority)
    rig.now_us += 2 * S
    rig.step()
    rig.step(HandlerRegistered(HandlerSpec("moves", "two")))
    rig.now_us += S
    rig.step(runs)
    assert [work.handler for work in rig.works] == ["long", "stays"]


def test_a_task_cancelled_while_it_waits_for_a_second_limit_no_longer_waits_for_the_first() -> None:
    rig = Rig()
    limits = [Limit("handler:echo", {"tasks": 1}), Limit("tenant:default", rates={"requests": Rate(1, 3600)})]
    rig.step(SetLimits(None, limits))
    _, waits = rig.submit(*[NewTask("echo", b"{}")] * 2)
    rig.end()
    rig.step(Act(None, "cancel", Scope("task", waits)))
    assert [view.waiting for view in rig.core.executor.slots.limiters.views(rig.now_us)] == [0, 0]


@pytest.mark.parametrize("ordering", [Ordering(), Ordering(fair=FairShare())])
@pytest.mark.parametrize("unit", ["tasks", "gpu"])
def test_an_end_looks_at_as_few_queues_however_many_wait(ordering: Ordering, unit: str) -> None:
    looks = []
    for many in (20, 200):
        rig = Rig()
        rig.step(Reorder(None, ordering), SetLimits(None, [Limit("handler:echo", {unit: 2})]))
        asks = {f"{each:03}": Options(resources=(("gpu", MILLION - each),)) for each in range(many)}
        ids = rig.submit(*(NewTask("echo", b"{}", tenant=tenant, options=each) for tenant, each in asks.items()))
        rig.end()
        with patch.object(ShardWindow, "head", autospec=True, side_effect=ShardWindow.head) as head:
            rig.end()
        looks.append(head.call_count)
        assert [work.attempts[0].task for work in rig.works] == ids[4:6]
    assert looks[0] == looks[1]

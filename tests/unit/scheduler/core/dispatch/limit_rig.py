"""A scheduler core with limits, tasks for it, and views of what holds them back."""

from typing import Any

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import (
    Delayed,
    Ended,
    Verdict,
    Work,
)
from wsaios.kernel.ports.events import Reported, SetLimits
from wsaios.kernel.tasks.limit import Limit, LimitView, amounts
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.components.executor.ordering.window import ShardWindow


def tell(made: Rig, *, over: bool = False) -> None:
    (attempt,) = made.works[0].attempts
    made.step(Reported(None, [Delayed(attempt.task, attempt.fence, over)]))


def after(made: Rig, seconds: float) -> int:
    """How many calls are out so much later."""
    made.now_us += int(seconds * 1e6)
    made.step()
    return len(made.works)


SPECS: tuple[LaneSpec | HandlerSpec, ...] = (
    LaneSpec("default", 100),
    LaneSpec("other", 100),
    HandlerSpec("echo", "default"),
    HandlerSpec("far", "other"),
    HandlerSpec("rows", "default", 8, 0),
)


def rig(*limits: Limit, specs: tuple[LaneSpec | HandlerSpec, ...] = SPECS) -> Rig:
    made = Rig(specs)
    made.step(SetLimits("set", list(limits)))
    return made


def task(handler: str = "echo", tenant: str = "default", *, priority: int = 0, **asks: dict[str, float]) -> NewTask:
    resources, costs = asks.get("resources"), asks.get("costs")
    options = Options(resources=amounts(resources or {}), costs=amounts(costs or {})) if asks else None
    return NewTask(handler, b"{}", tenant=tenant, priority=priority, options=options)


def end(made: Rig, *, place: int = 0, verdict: Verdict = Verdict.SUCCEEDED, **more: Any) -> Work:
    work = made.works.pop(place)
    result = b"1" if verdict == Verdict.SUCCEEDED else b""
    ends = [Ended(each.task, each.fence, verdict, result, **more) for each in work.attempts]
    made.step(Reported(None, list(ends)))
    return work


def view(made: Rig, on: str) -> LimitView:
    return next(each for each in made.core.executor.slots.limiters.views(made.now_us) if each.limit.on == on)


def window_of(made: Rig, number: int) -> ShardWindow:
    return made.core.executor.windows[made.core.table.tasks[number].shard]


def why(made: Rig, number: int) -> str:
    held = made.core.executor.arbiter.why(window_of(made, number), made.now_us)
    assert held is not None
    return held.detail

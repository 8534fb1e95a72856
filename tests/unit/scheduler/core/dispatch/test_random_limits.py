"""Random days under random limits: everything ends, though the core is stepped only when it asked or was told."""

from collections.abc import Callable
from functools import partial
from operator import itemgetter
from random import Random

import msgspec
import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ports.engine import AttemptRef, Ended, Report, Verdict, Work, Yielded
from wsaios.kernel.ports.events import Reported, SetLimits
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import MILLION, Learn, Limit, Rate
from wsaios.kernel.tasks.task import Failure, HandlerSpec, LaneSpec, NewTask, Options

LANES = LaneSpec("processes", 2, "process"), LaneSpec("calls", 2), LaneSpec("kept", 2, reserved={"interactive": 1})
HANDLERS = (
    HandlerSpec("long process", "processes", preemptible=True),
    HandlerSpec("process", "processes"),
    HandlerSpec("long", "calls", preemptible=True),
    HandlerSpec("rows", "calls", 5, 30_000, preemptible=True),
    HandlerSpec("call", "calls"),
    HandlerSpec("kept", "kept"),
)
LIMITED = "tenant:x", "tenant:*", "handler:call", "handler:process", "lane:calls", "key:one", "key:*"
NEEDS = (
    None,
    None,
    Options(resources=(("gpu", MILLION),)),
    Options(resources=(("gpu", 2 * MILLION),)),
    Options(costs=(("tokens", 4 * MILLION),)),
    Options(concurrency_limit=2),
)
ENDS = *(Verdict.SUCCEEDED,) * 6, Verdict.FAILED, Verdict.RETRY_AFTER


class Call(msgspec.Struct, eq=False):
    """What runs for one work: when it ends, and when it stops at a checkpoint, if it is asked to."""

    work: Work
    ends_us: int
    stops_us: int | None = None
    suspended: bool = False
    cancelled: set[AttemptRef] = msgspec.field(default_factory=set)

    @property
    def refs(self) -> list[AttemptRef]:
        return [AttemptRef(attempt.task, attempt.fence) for attempt in self.work.attempts]


class Day:
    """One history, decided by its seed."""

    def __init__(self, seed: int) -> None:
        self.injector = Random(seed)
        self.rig = Rig([*LANES, *HANDLERS])
        self.calls: dict[AttemptRef, Call] = {}
        self.left = self.injector.randint(5, 25)
        self.rig.step(SetLimits(None, self.limits()))

    def limits(self) -> list[Limit]:
        injector = self.injector
        return [
            injector.choice([
                Limit(on),
                Limit(on, {"tasks": injector.randint(1, 3)}),
                Limit(on, {"gpu": 2.0}),
                Limit(on, rates={"requests": Rate(injector.randint(1, 4), injector.choice([0.5, 2, 10]))}),
                Limit(on, rates={"tokens": Rate(5, 3)}),
                Limit(on, learn=Learn(start=2)),
            ])
            for on in LIMITED
        ]  # fmt: skip

    def run(self) -> None:
        while (at := self.next()) is not None:
            at_us, happens = at
            self.rig.now_us = max(self.rig.now_us, at_us)
            happens()
            self.listen()

    def next(self) -> tuple[int, Callable[[], object]] | None:
        """What happens next, and when; None: nothing ever."""
        wake_us, times = self.rig.core.wake_us(), list[tuple[int, Callable[[], object]]]()
        for call in self.calls.values():
            if not call.suspended:
                times.append((min(call.ends_us, call.stops_us or call.ends_us), partial(self.report, call)))
        if self.left:
            times.append((self.rig.now_us + self.injector.choice([0, 1000, 100_000, 600_000]), self.submit))
        if wake_us is not None:
            times.append((wake_us, self.rig.step))
        return min(times, key=itemgetter(0), default=None)

    def submit(self) -> None:
        injector = self.injector
        self.left -= 1
        self.rig.submit(*[
            NewTask(
                injector.choice(HANDLERS).name,
                b"{}",
                priority=injector.choice([-60, 0, 60, 90]),
                tenant=injector.choice("xyz"),
                concurrency_key=injector.choice(["", "", "one", "two"]),
                options=injector.choice(NEEDS),
            )
            for _ in range(injector.randint(1, 5))
        ])  # fmt: skip
        if injector.random() < 0.1:
            self.rig.step(SetLimits(None, self.limits()))

    def report(self, call: Call) -> None:
        if call.stops_us is not None and call.stops_us < call.ends_us:
            call.stops_us, call.suspended = None, True
            self.rig.step(Reported(None, [Yielded(*call.refs[0])]))
            return
        verdict, reports = self.injector.choice(ENDS), list[Report]()
        for ref in call.refs:
            del self.calls[ref]
            if ref in call.cancelled:
                reports.append(Ended(*ref, Verdict.CANCELLED))
            elif verdict == Verdict.SUCCEEDED:
                reports.append(Ended(*ref, verdict, b"1"))
            else:
                reports.append(Ended(*ref, verdict, failure=Failure("Error", ""), retry_after_s=0.5))
        self.rig.step(Reported(None, reports))

    def listen(self) -> None:
        """Do what the core says."""
        rig, now_us = self.rig, self.rig.now_us
        for work in rig.works:
            call = Call(work, now_us + self.injector.choice([1000, 50_000, 700_000, 5_000_000]))
            self.calls.update(dict.fromkeys(call.refs, call))
        for ref in rig.cancels:
            if ref in self.calls:
                self.calls[ref].cancelled.add(ref)
        for ref in rig.preempts:
            if ref in self.calls and self.calls[ref].work.lane != "processes":
                self.calls[ref].stops_us = now_us + self.injector.choice([100, 20_000, 300_000])
        for resumed in rig.resumes:
            if resumed.ref in self.calls:
                self.calls[resumed.ref].suspended = False
        for said in (rig.works, rig.cancels, rig.preempts, rig.resumes):
            said.clear()


@pytest.mark.parametrize("seeds", [range(first, first + 10) for first in range(0, 60, 10)], ids=str)
def test_every_task_finishes_without_spurious_wakeups(seeds: range) -> None:
    for seed in seeds:
        day = Day(seed)
        day.run()
        left = [task for task in day.rig.core.table.tasks.values() if task.state != State.PAUSED]
        assert left == [], f"seed {seed}"
        assert day.rig.core.executor.slots.taken() == 0, f"seed {seed}"

"""A local engine at work, and what it reported."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from itertools import chain, count
from typing import Any

import msgspec

from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.engine import LocalEngine
from wsaios.kernel.ports.engine import (
    Attempt,
    AttemptRef,
    Ended,
    Prefetch,
    ProgressReport,
    Receipt,
    Report,
    Returned,
    Work,
    WorkerLost,
)
from wsaios.kernel.tasks.task import LaneSpec

LANES = {"default": LaneSpec("default", 4), "thread": LaneSpec("thread", 2, "thread")}


class Running:
    """Submits rows to handlers and waits for what comes of them."""

    def __init__(self, engine: LocalEngine, handlers: Handlers) -> None:
        self.engine = engine
        self.handlers = handlers
        self.rounds: list[list[Report]] = []
        self._arrived = asyncio.Event()
        self._number = count(1)

    @property
    def reports(self) -> list[Report]:
        return [report for round_ in self.rounds for report in round_]

    def sink(self, reports: Sequence[Report]) -> Awaitable[None]:
        self.rounds.append(list(reports))
        self._arrived.set()
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        done.set_result(None)
        return done

    def work(self, name: str, *rows: dict[str, Any], **options: Any) -> Work:
        handler = self.handlers.get(name)
        assert handler is not None
        payloads = [msgspec.json.encode(row) for row in rows or ({},)]
        attempts = [Attempt(next(self._number), 1, 1, 0, payload, "default") for payload in payloads]
        return Work(name, handler.lane, attempts, **options)

    async def submit(self, *works: Work) -> list[AttemptRef]:
        assert await self.engine.submit(works) == [Receipt.ACCEPTED] * len(works)
        return [AttemptRef(attempt.task, attempt.fence) for work in works for attempt in work.attempts]

    async def until(self, done: Callable[[], bool]) -> None:
        async with asyncio.timeout(60):
            while not done():
                self._arrived.clear()
                await self._arrived.wait()

    async def ends(self, *works: Work) -> list[Ended]:
        """Run the works and return their ends. A lane may return those beyond its slots, which fails the test."""
        wanted, seen = await self.submit(*works), 0
        found: dict[AttemptRef, Ended] = {}

        def over() -> bool:
            # With thousands of them, a look at all reports for each would take longer than the works.
            nonlocal seen
            for report in chain.from_iterable(self.rounds[seen:]):
                if isinstance(report, Ended):
                    found.setdefault(AttemptRef(report.task, report.fence), report)
                elif isinstance(report, Returned):
                    assert (report.task, report.fence) not in wanted, "a call was returned; give its lane more slots"
            seen = len(self.rounds)
            return found.keys() >= set(wanted)

        await self.until(over)
        return [found[ref] for ref in wanted]

    async def end(self, name: str, **arguments: Any) -> Ended:
        (end,) = await self.ends(self.work(name, arguments))
        return end

    async def value(self, name: str, **arguments: Any) -> Any:
        end = await self.end(name, **arguments)
        assert end.failure is None, end.failure
        return msgspec.json.decode(end.result)

    def of[R: Report](self, kind: type[R], ref: tuple[int, int]) -> list[R]:
        return [
            report
            for report in self.reports
            if isinstance(report, kind)
            and not isinstance(report, (WorkerLost, Prefetch))
            and (report.task, report.fence) == ref
        ]

    def notes(self) -> list[ProgressReport]:
        return [report for report in self.reports if isinstance(report, ProgressReport)]


@asynccontextmanager
async def running(**settings: Any) -> AsyncIterator[Running]:
    handlers = Handlers()
    lanes = settings.pop("lanes", LANES)
    engine = LocalEngine(handlers, lanes, **({"grace_s": 0.05} | settings))
    served = Running(engine, handlers)
    await engine.start(served.sink)
    try:
        yield served
    finally:
        await engine.stop()

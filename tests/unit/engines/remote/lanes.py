"""A remote lane with one worker, and work for it."""

import asyncio
from collections import Counter

from tests.conformance.engine.remote import Wire, WorkerEnd, engine_without_scheduler, no_load
from tests.polling import eventually
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.ports.engine import Attempt, Ended, Work
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec


class Lane:
    """One worker, whose handler waits for `gate`, and the owners that come and go."""

    def __init__(self, faults=0.0, seed=0):
        self.wire, self.gate, self.runs, self.cancelled = Wire(faults, seed), asyncio.Event(), Counter(), []
        self.config = RemoteLane("celery", heartbeat_s=0.01, missed_heartbeats=10_000, adopt_s=60)
        handlers = Handlers()
        handlers.add("h", self._handler)
        engine = LocalEngine(handlers, {"default": LaneSpec("default", 8)})
        offer = Registration(8, {"h": Offer(HandlerSpec("h", ""))})
        options = {"lanes": {"h": "default"}, "registration": lambda: offer, "measure": no_load}
        self.worker = Worker("w", "lane", self.config, WorkerEnd(self.wire), engine, **options)
        self.owners = []

    async def __aenter__(self):
        self._run = asyncio.create_task(self.worker.run())
        return self

    async def __aexit__(self, *_):
        self.worker.drain(0)
        await self._run
        for owner in self.owners:
            self.wire.receivers[None] = len
            await owner.stop()

    async def _handler(self, n):
        self.runs[n] += 1
        try:
            await self.gate.wait()
        except asyncio.CancelledError:
            self.cancelled.append(n)
            raise
        return n

    async def owner(self, leadership, *, commits=True, config=None, joins=True, prefetches=False):
        """Start an owner, which displaces the previous one as a listener. Its reports are in `reports`."""
        engine = engine_without_scheduler("lane", config or self.config, self, leadership)
        engine.reports = []
        engine.prefetches = prefetches
        self.owners.append(engine)

        def sink(reports):
            engine.reports += reports
            durable = asyncio.get_running_loop().create_future()
            if commits:
                durable.set_result(None)
            return durable

        await engine.start(sink)
        await eventually(lambda: engine.workers() or not joins)
        return engine

    async def open(self, deliver):
        heard = asyncio.Event()
        await self.wire.open(lambda message: (deliver(message), heard.set()))
        await heard.wait()

    def __getattr__(self, name):
        return getattr(self.wire, name)


def works(*numbers):
    return [Work("h", "lane", [Attempt(n, 1, 1, 0, b'{"n":%d}' % n, "")]) for n in numbers]


def ended(engine):
    return sorted(each.task for each in engine.reports if isinstance(each, Ended))

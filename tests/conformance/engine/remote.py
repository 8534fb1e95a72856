"""Remote lanes with the handlers of the suite: one worker in this process for each lane, behind a transport."""

from __future__ import annotations

import asyncio
import random
import secrets

from tests.conformance.engine.local import LocalRig
from tests.conformance.engine.rig import LANES, MAX_RESULT_BYTES, NOW_US, TIMEOUT_S
from wsaios.bootstrap.transports import transports_of
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.local.tracker import silent
from wsaios.engines.remote.engine import Leadership, RemoteEngine
from wsaios.engines.remote.messages import Load, Offer, Registration
from wsaios.engines.remote.router import Router
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.tasks.task import HandlerSpec


class Wire:
    """A transport in memory that loses and repeats the share `faults` of its messages each."""

    connected = True

    def __init__(self, faults=0.0, seed=0):
        self.faults, self._random = faults, random.Random(seed)
        self.receivers = {}

    async def open(self, deliver):
        self.receivers[None] = deliver

    def send(self, worker, message):
        drawn = self._random.random()
        for _ in range(0 if drawn < self.faults else 2 if drawn < 2 * self.faults else 1):
            self.receivers.get(worker, len)(message)

    def forget(self, worker):
        pass

    async def close(self):
        self.receivers.pop(None)


class WorkerEnd:
    def __init__(self, wire):
        self._wire = wire

    async def open(self, worker, deliver):
        self._wire.receivers[worker] = deliver

    def send(self, message):
        self._wire.send(None, message)

    async def close(self):
        pass


async def no_load():
    return Load()


def engine_without_scheduler(lane, config, transport, leadership=None, **options):
    """Return a `RemoteEngine` that tells nobody about its workers."""
    leadership = leadership or Leadership(secrets.token_hex(8))
    return RemoteEngine(
        lane,
        config,
        transport,
        leadership=lambda: leadership,
        dispatcher=lambda: None,
        on_supply=lambda _: None,
        on_joined=lambda *_: None,
        **options,
    )


class JoiningRouter(Router):
    """Starts the workers, and waits until they have joined."""

    def __init__(self, engines, workers, hear):
        super().__init__(LocalEngine(Handlers(), {}), engines)
        self._workers, self._hear, self.runs = workers, hear, []

    async def start(self, sink):
        await super().start(sink)
        self.runs = self.runs or [asyncio.create_task(worker.run()) for worker in self._workers]
        async with asyncio.timeout(TIMEOUT_S):
            while not all(engine.workers() for engine in self._remote.values()):  # noqa: ASYNC110
                await asyncio.sleep(0.001)

    async def drain(self, timeout_s):
        drained = await super().drain(timeout_s)
        self._hear()
        return drained


class RemoteRig(LocalRig):
    """Over a broker if one is given, and otherwise over a `Wire`."""

    # With two slots, each pair of calls takes a round trip.
    burst = 500

    def __init__(self, **settings):
        super().__init__()
        self._has_broker = "broker" in settings
        handlers, engines, self._workers = self.engine._handlers, {}, []  # noqa: SLF001
        config = RemoteLane(**{"engine": "celery", "heartbeat_s": 0.02, "missed_heartbeats": 10_000} | settings)
        for lane, spec in LANES.items():
            ends = self._ends(lane, config)
            names = [each.name for each in handlers if each.name.endswith(f"@{lane}")]
            offer = Registration(spec.slots, {name: Offer(HandlerSpec(name, lane)) for name in names})
            engines[lane] = engine_without_scheduler(lane, config, ends[0], now_us=lambda: NOW_US)
            local = LocalEngine(
                handlers, {lane: spec}, max_result_bytes=MAX_RESULT_BYTES, grace_s=0.05, now_us=lambda: NOW_US
            )
            options = {"lanes": dict.fromkeys(names, lane), "registration": lambda it=offer: it, "measure": no_load}
            self._workers.append(Worker(lane, lane, config, ends[1], local, **options))
        self.engine = JoiningRouter(engines, self._workers, self._hear)

    def _ends(self, lane, config):
        """Return the scheduler's and the worker's end of a lane's transport."""
        if self._has_broker:
            queue = f"{secrets.token_hex(4)}.{lane}"
            return [end(queue, config, silent) for end in transports_of(config)]
        wire = Wire()
        return wire, WorkerEnd(wire)

    async def close(self):
        try:
            await super().close()
        finally:
            for worker in self._workers:
                worker.drain(0)
            await asyncio.gather(*self.engine.runs)

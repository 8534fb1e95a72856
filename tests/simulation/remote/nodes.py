"""The real scheduler and worker of a remote lane, on a simulated ledger and broker."""

import asyncio
from contextlib import suppress
from unittest.mock import patch

from tests.conformance.engine.remote import no_load
from tests.doubles.ledger import SimLedger
from tests.simulation.red import Check, require
from tests.simulation.remote.broker import SchedulerEnd, WorkerEnd
from tests.simulation.remote.virtual_time import VirtualThread
from wsaios import Context
from wsaios.bootstrap import remote_lanes
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.remote.messages import Offer, Registration
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.errors import Fenced
from wsaios.kernel.policy import Ordering
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, Options
from wsaios.scheduler.core.assemble import assemble
from wsaios.scheduler.runtime import loop as loop_module
from wsaios.scheduler.runtime.chunk_queues import ChunkQueues
from wsaios.scheduler.runtime.lifecycle import Lifecycle
from wsaios.scheduler.runtime.prune import Pruning

LANE = "remote"
SPECS = {
    spec.name: spec
    for spec in (
        HandlerSpec("echo", LANE),
        HandlerSpec("once", LANE, options=Options(delivery="at_most_once")),
        HandlerSpec("vector", LANE, batch_size=4),
    )
}
"""The names are those of the other seeds' handlers, because the checks of outcomes look them up."""
CONFIG = RemoteLane("celery", handlers=tuple(SPECS), heartbeat_s=1.0)


class _Ledger(SimLedger):
    """Shows each commit to the checks, and refuses an owner that was replaced, as PostgreSQL does."""

    def __init__(self, history):
        super().__init__(history.tables)
        self._history = history

    def holds(self):
        return self._epoch == self.tables.epoch

    def disconnect(self, *, for_good):
        """Fail the next commit, as after a failover of the database. `for_good` also refuses a reopening."""
        self._usable = False
        if for_good:
            self._epoch = -1

    def renew(self):
        if not self.holds():
            raise Fenced(self.name, self._epoch)

    def reopen(self, now_us):
        self.renew()
        return super().reopen(now_us)

    def _write(self, batch):
        purged = super()._write(batch)
        self._history.committed(batch)
        return purged


class SchedulerNode:
    """One scheduler, from taking the ledger to its end."""

    def __init__(self, history):
        self._history, clock = history, asyncio.get_running_loop()
        self.ledger, self.thread, self.end = _Ledger(history), VirtualThread(history.rng), SchedulerEnd(history.broker)
        self._specs = {}
        with patch.object(remote_lanes, "transports_of", lambda _: (lambda *_: self.end, None)):
            self.lanes = remote_lanes.RemoteLanes(
                {LANE: CONFIG},
                LocalEngine(Handlers(), {}),
                (),
                self._specs,
                self,
                take_offer=lambda spec: spec,
                on_joined=lambda *_: None,
            )
        with patch.object(loop_module, "CallThread", lambda _: self.thread):
            self.loop = self.lanes.loop = loop_module.Loop(
                self.ledger,
                self.lanes.engine,
                clock,
                self._build,
                log=self,
                chunks=ChunkQueues(),
                start_look_ups=lambda _: None,
                start_fits=lambda _: None,
            )
        pruning = Pruning(self.loop, self.ledger, clock, self)
        self.lifecycle = Lifecycle(self.loop, self.lanes.engine, VirtualThread(history.rng), pruning, grace_s=0.5)

    def warning(self, event, **_):
        self._history.met[event] += 1

    def error(self, event, reason):
        self.warning(event)
        expected = "simulated fault" in reason or "until the ledger is reopened" in reason or "took over" in event
        self._history.check(lambda: require(expected, Check.STEP, "{}: {}", event, reason))

    def _build(self, opening, *, died):
        core = assemble(opening, Ordering(), self._history.rng, specs=self._specs.values(), died=died)
        self.lanes.prepare(core, opening, died=died)
        return core


class WorkerNode:
    """One worker, which starts at once. A result names the attempt that made it."""

    def __init__(self, history, name):
        self._history, self.slots, self.end = history, history.rng.randint(1, 6), WorkerEnd(history.broker)
        handlers = Handlers()
        for spec in SPECS.values():
            batched = spec.batch_size > 1
            handlers.add(spec.name, self._rows if batched else self._one, batched=batched)
        self.engine = LocalEngine(handlers, {"default": LaneSpec("default", self.slots)})
        offer = Registration(self.slots, {name: Offer(spec) for name, spec in SPECS.items()})
        options = {"lanes": dict.fromkeys(SPECS, "default"), "registration": lambda: offer, "measure": no_load}
        self.worker = Worker(name, LANE, CONFIG, self.end, self.engine, **options)
        self.running = history.spawn(self.worker.run())

    def kill(self):
        self.end.cut()
        self.worker.drain(0)

    async def _one(self, context: Context, *, deadly: bool = False):
        context.save("a checkpoint")
        if deadly:
            self._history.started(self.engine.calling().work)
            await asyncio.sleep(self._history.rng.uniform(0, 2))
            self._history.crash(self)
            await asyncio.Event().wait()
        return (await self._rows(()))[0]

    async def _rows(self, _rows):
        call, rng = self.engine.calling(), self._history.rng
        self._history.started(call.work)
        sleep_s = rng.uniform(0, rng.choice((0.02, 1, 1, 10)))
        if rng.random() < 0.1:
            # This call ignores a cancellation, so that its result arrives under an old fence.
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(sleep_s)
        else:
            await asyncio.sleep(sleep_s)
        return [list(key) for key in call.keys]

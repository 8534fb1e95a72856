"""Connect the engines of remote lanes to a scheduler."""

import secrets
from collections.abc import Callable, Container, Mapping, MutableMapping
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from wsaios.bootstrap.transports import transports_of
from wsaios.config.lanes import RemoteLane
from wsaios.engines.remote.engine import Ownership, RemoteEngine
from wsaios.engines.remote.router import Router
from wsaios.engines.remote.supply import Supply
from wsaios.engines.remote.transport import WorkerPool
from wsaios.kernel.ports.engine import Engine, Work
from wsaios.kernel.ports.events import HandlerRegistered, LaneRegistered
from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.ports.log import Log
from wsaios.kernel.ports.workers import WorkerList, WorkerView
from wsaios.kernel.task import HandlerSpec, LaneSpec
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.loop import Loop

_IDENTITY: Final = ("owner", "ledger")
"""Key of the fact by which workers tell this ledger from others."""


class RemoteLanes:
    """Tells the core what the workers offer, and which attempts they hold when it starts.

    A handler that is registered in this process keeps its own spec. Any other gets the spec of its workers.

    Attributes:
        engine: The engine for the scheduler's loop.
        loop: That loop; set it before the start.
        schemas: The JSON Schemas of the arguments of workers' handlers.
        take_offer: Gets each spec that workers offer, and returns it on the scheduler's terms.
        pools: The lanes whose number of workers the scheduler can change.
    """

    loop: Loop

    def __init__(
        self,
        configs: Mapping[str, RemoteLane],
        local: Engine,
        registered: Container[str],
        specs: MutableMapping[str, HandlerSpec],
        log: Log,
    ) -> None:
        self._registered = registered
        self._specs = specs
        self._engines: dict[str, RemoteEngine] = {}
        self._lanes = {name: LaneRegistered(LaneSpec(name, 0), frozenset()) for name in configs}
        self.schemas: dict[str, dict[str, Any]] = {}
        self.pools: dict[str, WorkerPool] = {}
        self.take_offer: Callable[[HandlerSpec], HandlerSpec] = lambda spec: spec
        self._identity = ""
        for name, config in configs.items():
            transport = transports_of(config)[0](name, config, log.warning)
            if isinstance(transport, WorkerPool):
                self.pools[name] = transport
            self._engines[name] = engine = RemoteEngine(name, config, transport, warn=log.warning)
            engine.on_supply = partial(self._supplied, name)
            for handler in config.handlers:
                specs.setdefault(handler, HandlerSpec(handler, name))
        self.engine = Router(local, self._engines, self._describe, self._started)

    def prepare(self, core: Core, opening: RecoveryState, *, died: bool) -> None:
        """Register the lanes with a new core. With `died`, this owner is new, and its engines are about to start."""
        for lane in self._lanes.values():
            core.executor.lane(lane.spec, lane.handlers)
        stored = [value for component, key, value in opening.facts if (component, key) == _IDENTITY]
        self._identity = stored[0] if stored else self._identity or secrets.token_hex(8)
        if not stored:
            core.wanted_facts.append((*_IDENTITY, self._identity))
        if died:
            running = [(task.id, task.fence) for task in opening.running]
            for engine in self._engines.values():
                engine.ownership = Ownership(self._identity, opening.epoch, running)

    def workers(self) -> WorkerList:
        """List the workers."""
        views = [view for engine in self._engines.values() for view in engine.workers()]
        return WorkerList(views, {name: engine.dropped for name, engine in self._engines.items()})

    def drain_worker(self, worker: str) -> WorkerView | None:
        """Tell a worker to finish its calls and exit. Return it, or None if there is no such worker."""
        return next(filter(None, (engine.drain_worker(worker) for engine in self._engines.values())), None)

    def _started(self) -> None:
        """Give the core the adopted attempts before its first step, with the handlers that their reservations need."""
        core = self.loop.core
        assert core is not None  # noqa: S101  # the loop builds it before it starts the engine
        for spec in self._specs.values():
            core.executor.handler(spec)
        for name, engine in self._engines.items():
            core.handover.adopt(name, engine.adopted)

    def _supplied(self, lane: str, supply: Supply) -> None:
        for name, offer in supply.handlers.items():
            known = self._specs.get(name)
            if known is not None and known.lane != lane:
                continue
            spec = self.take_offer(replace(offer.spec, name=name, lane=lane, kind=None, implicit=False))
            if name in self._registered:
                continue
            if spec != known or offer.schema != self.schemas.get(name):
                self._specs[name], self.schemas[name] = spec, offer.schema
                self.loop.post(HandlerRegistered(spec))
        sized = LaneSpec(lane, supply.slots, resources=supply.resources)
        self._lanes[lane] = LaneRegistered(sized, frozenset(supply.handlers))
        self.loop.post(self._lanes[lane])

    def _describe(self, work: Work) -> None:
        """Copy what placement needs from the call's reservation, so that local calls need not carry it."""
        core, first = self.loop.core, work.attempts[0]
        reservation = None if core is None else core.executor.slots.reservation((first.task, first.fence))
        if reservation is not None:
            work.resources, work.key = reservation.options.resources, reservation.key

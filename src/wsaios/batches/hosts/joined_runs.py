"""The clients of a run that owns its ledger: commands that control work, and other runs that join it."""

import asyncio
from collections.abc import Callable
from typing import Any, Final

import msgspec

from wsaios.batches.hosts.blockers import describe_limits, refuse_paused
from wsaios.batches.hosts.run_needs import HandlerNeed, Needs, digests_of, is_stricter, plugins_of
from wsaios.batches.plan.planner import BatchPlan
from wsaios.bootstrap.interpreter import TUNING
from wsaios.bootstrap.wiring import Wiring
from wsaios.config.file import Config
from wsaios.config.models import ModelConfig
from wsaios.inference.serving.cache import ANSWERS
from wsaios.kernel.errors import LedgerOwned, ModelUnavailable, WsaiosError
from wsaios.kernel.ports.events import RestrictToBatches
from wsaios.kernel.task import MODEL, HandlerSpec
from wsaios.registry.registry import Registry
from wsaios.scheduler.api import requests
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.service.service import Service

_CONTROLS: Final = (requests.ActOn, requests.BatchDefine, requests.BatchDelete, requests.LimitBy)
"""The writes that any client may make. Other work would wait for ever, because only followed batches run."""


class JoinedRuns:
    """The runs that use the scheduler of a plan, and the models that they have brought.

    Attributes:
        registry: Those models, apart from the plan's own, whose key and summary they must not affect.
        has_run_others: Whether rows of another run have been let start.
    """

    def __init__(self, plan: BatchPlan, wiring: Wiring, url: str, answers: Dispatcher) -> None:
        self._plan = plan
        self._wiring = wiring
        self._url = url
        self.registry = Registry(Config(plan.folder), plan.registry.lanes, wiring.log, routes={})
        self.registry.handlers = plan.registry.handlers
        self.registry.connect(self._publish, Records(answers.ask, ANSWERS))
        self.has_run_others = False
        self._handlers: dict[object, list[str]] = {}
        self._followed: dict[object, int] = {}
        self._joining = asyncio.Lock()

    async def join(self, run: object, needs: Needs) -> str:
        """Get ready to run the handlers of another run. Return why that is not possible, or else an empty text."""
        if self._plan.on_workers:
            return "it runs on workers"
        if needs.plugins != plugins_of(self._plan):
            return "it has other plugins"
        async with self._joining:
            for need in needs.handlers:
                try:
                    reason = await self._provide(need, needs.salt)
                except ModelUnavailable as error:
                    reason = f"it lacks a key or another setting of the environment ({error})"
                except WsaiosError as error:
                    reason = f"it cannot run {need.name} ({error})"
                if reason:
                    return reason
            self._handlers[run] = [need.name for need in needs.handlers]
        return ""

    def has_joined(self, run: object) -> bool:
        """Return whether a run has joined, and has not left."""
        return run in self._handlers

    async def follow_joined(self, run: object, request: requests.FollowBatch) -> list[str]:
        """Start the rows of a joined run, and return notes on its limits. Raises `NotPossible` if they are paused."""
        wiring = self._wiring
        batch = await self._wiring.service.batch(request.batch)
        specs = [self._plan.registry.specs[name] for name in self._handlers[run]]
        if not request.continues:
            await refuse_paused(wiring, self._url, specs, batch)
        notes = await describe_limits(wiring, self._url, specs, batch)
        self.has_run_others = True
        self.follow(run, batch.id)
        return notes

    def follow(self, run: object, batch: int) -> None:
        """Let the rows of a batch start, until the run leaves."""
        self._followed[run] = batch
        self._restrict()
        self._wiring.lifecycle.go()

    def leave(self, run: object) -> None:
        """Start no more rows of a run's batch."""
        self._handlers.pop(run, None)
        if self._followed.pop(run, None) is not None and self._wiring.loop.running():
            self._restrict()

    def _restrict(self) -> None:
        self._wiring.loop.post(RestrictToBatches(frozenset(self._followed.values())))

    def _publish(self, spec: HandlerSpec) -> None:
        self._plan.registry.specs[spec.name] = spec
        self._wiring.register_handler(spec)

    async def _provide(self, need: HandlerNeed, salt: str) -> str:
        name = need.name
        plan = self._plan
        is_own = name in plan.registry.specs and name not in self.registry.specs
        if not is_own and not any(name in names for names in self._handlers.values()):
            if need.model is None:
                return f"it does not have {name}"
            self._install(need, need.model)
        registry = plan.registry if is_own else self.registry
        digests = digests_of(registry, name, plan.revisions.get(name), salt)
        if differing := [aspect for aspect, digest in need.digests.items() if digests.get(aspect) != digest]:
            return f"its {name} differs in its {' and '.join(differing)}"
        if is_stricter(need.limit, registry.specs[name].limit):
            return f"it has higher limits for {name}; a run that sets no limits of its own would share those"
        if (model := registry.models.served.get(name.removeprefix(MODEL))) is not None:
            await model.pool.load()
        TUNING.expect_requests(plan.models.concurrent_requests + self.registry.models.concurrent_requests)
        return ""

    def _install(self, need: HandlerNeed, settings: ModelConfig) -> None:
        """Register a model, in place of one that no run uses any more."""
        registry = self.registry
        name = need.name.removeprefix(MODEL)
        registry.models.start()
        registry.models.retire(name)
        registry.handlers.put_back(need.name, None)
        model = registry.models.add(name, settings)
        registry.install_model(model, need.options, lane=need.lane, batch_size=need.batch_size)


class RunDispatcher(Dispatcher):
    """Answers one client of a run's scheduler. A run that joins through it leaves when the connection closes."""

    def __init__(self, runs: JoinedRuns, refusal: Callable[[], LedgerOwned], service: Service, **options: int) -> None:
        super().__init__(service, **options)
        self._joined = runs
        self._refusal = refusal
        self._routes[requests.JoinRun] = lambda join: runs.join(self, msgspec.json.decode(join.needs, type=Needs))
        self._routes[requests.FollowBatch] = lambda follow: runs.follow_joined(self, follow)

    async def ask(self, request: requests.Request[requests.A]) -> requests.A:
        """Execute a request and return its answer. Raises `LedgerOwned` for other work than that of a joined run."""
        if request.writes and not isinstance(request, _CONTROLS) and not self._joined.has_joined(self):
            raise self._refusal()
        return await super().ask(request)

    def quick(self, request: requests.Request[Any]) -> None:
        """Return None, so that every request goes through `ask`."""

    def close(self) -> None:
        """Abort the client's uploads, and stop running its batch."""
        super().close()
        self._joined.leave(self)

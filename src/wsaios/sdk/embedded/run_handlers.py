"""Register the handlers that workflow runs and triggers call."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Any

from wsaios.definitions.workflow.definition import handlers_of
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.errors import InvalidInput, WsaiosError
from wsaios.kernel.ports.log import Log
from wsaios.registry.registry import Registry
from wsaios.scheduler.service.workflows.runs import WorkflowService
from wsaios.scheduler.service.workflows.triggers import TriggerService

RETRY_INTERVAL_S = 1.0
StepHandlers = Mapping[str, tuple[Callable[..., Any], dict[str, Any]]]
"""The built-in handlers of workflow steps, with their options."""


def register_plan_handlers(registry: Registry, built_in: StepHandlers, plan: WorkflowPlan) -> None:
    """Register every handler that a plan calls; see `Registry.require`."""
    names = dict.fromkeys(name for step in plan.steps for name in handlers_of(step))
    for name, (function, options) in built_in.items():
        if name in names and name not in registry.specs:
            registry.add_handler(name, function, options, implicit=True)
    registry.require(names, imports=plan.definition.imports)


def check_lanes(plan: WorkflowPlan, lanes: Collection[str]) -> None:
    """Check that every lane named by a step exists.

    Raises:
        InvalidInput: names the step with the unknown lane.
    """
    for step in plan.steps:
        if step.lane and step.lane not in lanes:
            reason = f"there is no lane {step.lane!r}; known lanes: {', '.join(sorted(lanes))}"
            raise InvalidInput(f"steps.{step.id}.lane", reason)


class HandlerResolver:
    """Registers the handlers that workflow runs need, once per workflow version.

    A version that failed is retried when another run of it starts, at most once per `RETRY_INTERVAL_S`, because many
    runs may start and every attempt is logged.

    Attributes:
        postpone: Returns those of the given versions that stay unresolved until they are asked for again.
    """

    def __init__(self, restore: Callable[[set[str]], Awaitable[set[str]]]) -> None:
        """Use `restore` to register the handlers of a set of versions; it returns the versions that failed."""
        self._restore = restore
        self.postpone: Callable[[set[str]], Awaitable[set[str]]] | None = None
        self._known: set[str] = set()
        self._failed: dict[str, bool] = {}
        self._tasks: set[asyncio.Future[None]] = set()
        self._closed = False

    async def resolve(self, versions: Iterable[str]) -> None:
        """Register the handlers of those versions that are not resolved yet."""
        fresh = set(versions) - self._known
        if self.postpone is not None:
            fresh -= await self.postpone(fresh)
        failed = fresh
        self._known |= fresh
        try:
            failed = await self._restore(fresh)
        finally:
            if failed:
                self._failed.update(dict.fromkeys(failed, False))
                asyncio.get_running_loop().call_later(RETRY_INTERVAL_S, self._allow_retry, failed)

    def begun(self, versions: Iterable[str]) -> None:
        """Note that runs of these versions have started, and resolve new versions in the background."""
        self._failed.update((version, True) for version in versions if version in self._failed)
        if not self._closed and not self._known.issuperset(versions):
            task = asyncio.ensure_future(self.resolve(versions))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    def open(self) -> None:
        """Allow background work again after `close`."""
        self._closed = False

    async def close(self) -> None:
        """Start no more background work, and wait for what is in progress."""
        self._closed = True
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _allow_retry(self, failed: set[str]) -> None:
        self._known -= failed
        wanted = [version for version in failed if self._failed.pop(version)]
        if wanted:
            self.begun(wanted)


async def restore_trigger_handlers(triggers: TriggerService, log: Log) -> None:
    """Register the handlers that the ledger's triggers start.

    A missing handler is logged. Its tasks wait for it, and `why` reports that.
    """
    for view in await triggers.views():
        try:
            triggers.want(view.spec)
        except WsaiosError as error:
            log.warning("the target of a trigger is not available", trigger=view.name, reason=str(error))


async def restore_run_handlers(
    register: Callable[[WorkflowPlan], None], workflows: WorkflowService, log: Log, versions: Iterable[str]
) -> set[str]:
    """Register the handlers of these workflow versions, and return the versions for which any is missing.

    Steps with a missing handler wait for it, and `why` reports that.
    """
    failed: set[str] = set()
    for version in sorted(versions):
        try:
            register(await workflows.plan(version))
        except WsaiosError as error:
            failed.add(version)
            log.warning("an unfinished run needs a missing handler", version=version, reason=str(error))
        except Exception as error:  # noqa: BLE001  # one failure must not block the other versions
            failed.add(version)
            reason = f"{type(error).__name__}: {error}"
            log.error("cannot load a run's handlers", version=version, reason=reason)  # noqa: TRY400  # no traceback
    return failed

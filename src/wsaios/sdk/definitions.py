"""Load and validate workflow definitions, and register the handlers that they call."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, Protocol

import msgspec

from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.handler_import import import_function
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.inference.models import resolve
from wsaios.inference.serving.registry import is_served
from wsaios.kernel.errors import CallerError, InvalidInput, UnknownHandler, WsaiosError
from wsaios.kernel.ports.log import Log
from wsaios.kernel.task import MODEL, HandlerSpec
from wsaios.scheduler.planning.workflow.definition import handler_of
from wsaios.scheduler.planning.workflow.plan import WorkflowPlan
from wsaios.scheduler.service.triggers import TriggerService
from wsaios.scheduler.service.workflows import WorkflowService
from wsaios.sdk.workflows import Workflow, plan_in, read_plan

Definition = str | Path | Workflow | WorkflowPlan | Mapping[str, Any]
"""A file path, a `Workflow`, a validated plan, a dict in the JSON format, or the name of a published workflow."""
Specs = dict[str, HandlerSpec]
RETRY_INTERVAL_S = 1.0
SUFFIXES = (".yaml", ".yml", ".json")


class HasHandlers(Protocol):
    """The handler registration methods of a scheduler."""

    _wiring: Wiring

    def add_handler(
        self,
        name: str,
        function: Callable[..., Any],
        *,
        lane: str | None = None,
        batch_size: int | None = None,
        max_wait_s: float = 0.01,
        **options: Any,
    ) -> None:
        """Register a function as a handler."""

    def add_model(self, name: str) -> None:
        """Register a model on an OpenAI-compatible server."""


def name_in(definition: Definition) -> str:
    """Return `definition` if it is the name of a published workflow, otherwise an empty string."""
    is_name = isinstance(definition, str) and not definition.endswith(SUFFIXES) and "/" not in definition
    return str(definition) if is_name else ""


async def plan_from(definition: Definition) -> WorkflowPlan:
    """Validate a definition and return its plan; files and dicts are processed in a thread.

    Raises:
        InvalidDefinition: lists every flaw.
        InputError: the file cannot be read.
        InvalidInput: the value is not a definition.
    """
    if isinstance(definition, WorkflowPlan):
        return definition
    if isinstance(definition, Workflow):
        return definition.check()
    if isinstance(definition, Mapping):
        return await asyncio.to_thread(plan_in, definition)
    if not isinstance(definition, str | Path):
        raise InvalidInput("definition", f"must be a path, a Workflow or a dict, not {definition!r:.80}")
    if not str(definition).endswith(SUFFIXES):
        reason = f"{str(definition)!r} is not a definition file; the name must end in {', '.join(SUFFIXES)}"
        raise InvalidInput("definition", reason)
    return await asyncio.to_thread(read_plan, definition)


def register_plan_handlers(scheduler: HasHandlers, known: Specs, plan: WorkflowPlan) -> None:
    """Register every handler that a plan calls; see `register_handlers`."""
    names = dict.fromkeys(each for step in plan.steps for each in (handler_of(step), *step.then))
    wiring = scheduler._wiring  # noqa: SLF001
    for name, (function, options) in wiring.step_handlers.by_name().items():
        if name in names and name not in known:
            scheduler.add_handler(name, function, **options)
            known[name] = msgspec.structs.replace(known[name], implicit=True)
    register_handlers(scheduler, known, names, imports=plan.definition.imports)


def register_handlers(scheduler: HasHandlers, known: Specs, names: Iterable[str], *, imports: bool = True) -> None:
    """Register the handlers in `names` that are not yet `known`.

    With `imports`, MODULE:FUNCTION is imported and a model is loaded; their specs are marked as implicit.

    Raises:
        UnknownHandler: lists every name that cannot be resolved.
    """
    missing: dict[str, str] = {}
    for name in dict.fromkeys(names):
        if not name or name in known:
            continue
        if not imports or not (name.startswith(MODEL) or ":" in name):
            missing[name] = "no handler of this name is registered"
            continue
        try:
            if name.startswith(MODEL):
                _register_model(scheduler, known, name.removeprefix(MODEL))
            else:
                scheduler.add_handler(name, import_function(name, Path.cwd(), "handler"))
            known[name] = msgspec.structs.replace(known[name], implicit=True)
        except CallerError as error:
            missing[name] = str(error).removeprefix(f"handler {name!r}: ")
    if missing:
        raise UnknownHandler(", ".join(missing), "; ".join(dict.fromkeys(missing.values())))


def _register_model(scheduler: HasHandlers, known: Collection[str], name: str) -> None:
    if is_served(name, [each.removeprefix(MODEL) for each in known if each.startswith(MODEL)]):
        scheduler.add_model(name)
    else:
        model = resolve(name)
        scheduler.add_handler(f"{MODEL}{name}", model.function, lane=model.lane, batch_size=model.batch_size)


def look_up(name: str, models: Collection[str] = ()) -> Handler | None:
    """Import and describe a MODULE:FUNCTION handler without a scheduler; return None for any other name.

    `models` are the names of the declared models.

    Raises:
        CallerError: the function or model does not exist.
    """
    if name.startswith(MODEL):
        is_served(name.removeprefix(MODEL), models)
        return None
    return Handlers().add(name, import_function(name, Path.cwd(), "handler")) if ":" in name else None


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
    """

    def __init__(self, restore: Callable[[set[str]], Awaitable[set[str]]]) -> None:
        """Use `restore` to register the handlers of a set of versions; it returns the versions that failed."""
        self._restore = restore
        self._known: set[str] = set()
        self._failed: dict[str, bool] = {}
        self._tasks: set[asyncio.Future[None]] = set()
        self._closed = False

    async def resolve(self, versions: Iterable[str]) -> None:
        """Register the handlers of those versions that are not resolved yet."""
        failed = fresh = set(versions) - self._known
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
    scheduler: HasHandlers, known: Specs, workflows: WorkflowService, log: Log, versions: Iterable[str]
) -> set[str]:
    """Register the handlers of these workflow versions, and return the versions for which any is missing.

    Steps with a missing handler wait for it, and `why` reports that.
    """
    failed: set[str] = set()
    for version in sorted(versions):
        try:
            register_plan_handlers(scheduler, known, await workflows.plan(version))
        except WsaiosError as error:
            failed.add(version)
            log.warning("an unfinished run needs a missing handler", version=version, reason=str(error))
        except Exception as error:  # noqa: BLE001  # one failure must not block the other versions
            failed.add(version)
            reason = f"{type(error).__name__}: {error}"
            log.error("cannot load a run's handlers", version=version, reason=reason)  # noqa: TRY400  # no traceback
    return failed

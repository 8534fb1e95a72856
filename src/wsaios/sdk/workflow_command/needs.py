"""What a workflow needs from the command that owns its ledger, and how ``workflow run`` provides for others."""

import os
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from secrets import token_hex

from msgspec.structs import replace

from wsaios.batches.sharing.run_needs import (
    HandlerNeed,
    Needs,
    ReturningRun,
    VariableNeed,
    environment,
    need_of,
    plugins_of,
    salted,
    take_on,
)
from wsaios.bootstrap.interpreter import TUNING
from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.config.lanes import local_lanes
from wsaios.definitions.workflow.definition import handlers_of
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.inference.serving.identity import source_revision
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.task import MODEL, HandlerSpec
from wsaios.registry.registry import Registry
from wsaios.sdk.plugin_handlers import plugin_handlers
from wsaios.sdk.workflow_command.run_imports import ImportedVariables
from wsaios.sdk.workflow_command.step_sources import StepSources, functions_of
from wsaios.sdk.workflow_command.variables import (
    added_variables,
    conflicting_variables,
    named_variables,
    selects_service,
    variable_digests,
)


def workflow_needs(
    plans: Sequence[WorkflowPlan],
    config: Config,
    origin: Path,
    given_variables: frozenset[str],
    *,
    has_callback: bool,
    children: Sequence[WorkflowPlan] = (),
) -> Needs:
    """Describe a run of one of these plans, as a command in the folder `origin` would run it by itself.

    `children` are the workflows that its steps may start.

    Raises:
        ModelUnavailable: this process lacks the key of a model.
    """
    salt = token_hex(16)
    steps = [step for plan in plans for step in plan.steps]
    names = dict.fromkeys(name for step in steps for name in handlers_of(step))
    registry = _registry_of(config)
    from_plugins = plugin_handlers(config).models
    handlers = []
    for name in filter(registry.runs_locally, names):
        model = name.removeprefix(MODEL)
        if name.startswith(MODEL) and model in config.models:
            registry.add_model(model, config.models[model])
        elif (name.startswith(MODEL) and model not in from_plugins) or (not name.startswith(MODEL) and ":" in name):
            registry.require([name])
        else:
            continue
        handlers.append(need_of(registry, name, _code_revision(registry, name), salt))
    # Any other step may use whatever its process has, or needs a scheduler that takes events.
    calls_only_servers = len(handlers) == len(names) and all(need.model is not None for need in handlers)
    is_plain = calls_only_servers and not has_callback and not any(step.lane or step.wait_for for step in steps)
    variables = None
    if functions := list(filter(registry.runs_locally, functions_of([*plans, *children]))):
        files = list(map(os.fsencode, StepSources(origin).files(functions)))
        variables = VariableNeed(variable_digests(salt), files, added=added_variables(given_variables))
    setup = {} if is_plain else _setup_of(config, origin, salt)
    return Needs(salt, handlers, plugins_of(config), setup, variables=variables)


def nested_needs(plans: Sequence[WorkflowPlan], config: Config, origin: Path) -> Needs:
    """Describe only the variables of a command that a step has started. This imports no function and needs no key."""
    salt = token_hex(16)
    files = list(map(os.fsencode, StepSources(origin).files(functions_of(plans))))
    variables = VariableNeed(variable_digests(salt), files, is_strict=True, added=[])
    return Needs(salt, [], plugins_of(config), variables=variables, nested_workflow=plans[0].name)


def model_spec(name: str, config: Config) -> HandlerSpec | None:
    """Describe a model's handler as a command would register it; None if only a plugin or another process can.

    It is None for a function too, which is not imported for this.
    """
    if not name.startswith(MODEL):
        return None
    registry = _registry_of(config)
    model = name.removeprefix(MODEL)
    with suppress(WsaiosError):
        if model in config.models:
            registry.add_model(model, config.models[model])
        registry.require([name])
    return registry.specs.get(name)


def calls_model(plans: Iterable[WorkflowPlan]) -> bool:
    """Return whether a step of one of these plans calls a model."""
    return any(name.startswith(MODEL) for plan in plans for step in plan.steps for name in handlers_of(step))


class WorkflowHandlers:
    """Offers other commands the handlers that a workflow's scheduler has, or would add for its own steps.

    It takes no settings from them, because queued work might then go to their servers. `only_waits` returns whether
    the scheduler would give up the ledger to a command that cannot join.

    Attributes:
        blocked_runs: The runs that have a ready task, and whose commands have asked for the ledger while it was in use.
    """

    def __init__(
        self,
        registry: Registry,
        origin: Path,
        given_variables: frozenset[str],
        imported: ImportedVariables,
        only_waits: Callable[[], bool],
    ) -> None:
        self._registry = registry
        self._config = registry.models.config
        self._imported = imported
        self._only_waits = only_waits
        self._origin = origin
        self._given_variables = given_variables
        self._revisions: dict[str, str | None] = {}
        self.specs = registry.specs
        self.blocked_runs: set[int] = set()

    def note_imported(self) -> None:
        """Record the source of the functions that have been imported, before their files can be edited."""
        for name in list(self.specs):
            self._revision(name)

    def refusal(self, needs: Needs) -> str:
        """Return why no handler of this process can serve a command, or else an empty text.

        It imports the functions of one of the `blocked_runs`, if that is all that keeps the run from going on here.
        """
        if needs.plugins != plugins_of(self._config):
            return "it has other plugins"
        tolerated: set[str] = set()
        if needs.returning is not None and needs.returning.run in self.blocked_runs:
            tolerated = self._unblock(needs, needs.returning)
        if differing := self._differing_aspects(needs):
            return f"it differs in its {' and '.join(differing)}"
        conflicts = [] if needs.variables is None else self._conflicts(needs.variables, needs.salt)
        names = [name for name in conflicts if name not in tolerated]
        return f"its environment differs in {', '.join(names)}" if names else ""

    def _differing_aspects(self, needs: Needs) -> list[str]:
        own = _setup_of(self._config, self._origin, needs.salt)
        return [aspect for aspect, digest in needs.setup.items() if own.get(aspect) != digest]

    def _unblock(self, needs: Needs, returning: ReturningRun) -> set[str]:
        """Import a run's functions if the two commands differ only in variables that their code has added.

        The run would otherwise wait for this one, which may be waiting for its output. Return the names of the
        variables that only this process has, and that the run must accept.
        """
        if needs.variables is None or set(self._differing_aspects(needs)) - {"environment"}:
            return set()
        differing = set(conflicting_variables(needs.variables, needs.salt))
        tolerated: set[str] = set()
        # Commands that differ in a server, a key or a database would not have shared their other variables.
        if not any(map(selects_service, differing)):
            tolerated = set(added_variables(self._given_variables)).difference(needs.variables.digests)
        missing = set(returning.imported).difference(os.environ)
        if differing <= tolerated | missing:
            functions = list(filter(self._registry.runs_locally, returning.functions))
            with suppress(WsaiosError), self._imported.importing(functions):  # `provide` reports the error
                self._registry.require(functions)
            self.note_imported()
        return tolerated

    def _conflicts(self, need: VariableNeed, salt: str) -> list[str]:
        """Return the variables that keep the two commands apart.

        One that an import adds makes no command wait. It counts for a warning, and if the ledger can be given up
        to a command that differs in nothing else, since the run can then join that one when it has to go on.
        """
        added = added_variables(self._given_variables)
        added_by_steps = [name for name in added if name not in self._imported.added]
        if need.is_strict:
            return conflicting_variables(need, salt, added_by_steps)
        added_there = set(need.added or ()).difference(os.environ)
        differing = conflicting_variables(replace(need, is_strict=True, added=None), salt)
        if not self._only_waits() or not (self._imported.added | added_there).issuperset(differing):
            return conflicting_variables(need, salt, added)
        own_files = StepSources(self._origin).files(self._imported.own_functions)
        return sorted({*conflicting_variables(need, salt, added_by_steps), *named_variables(added_there, own_files)})

    async def provide(self, need: HandlerNeed, salt: str, in_use: Collection[str]) -> str:  # noqa: ARG002  # it replaces none
        """Get a handler ready. Return why that is not possible, or else an empty text."""
        registry = self._registry
        if not registry.runs_locally(need.name):
            return f"it runs {need.name} on workers"
        with self._imported.importing([need.name]):
            registry.require([need.name])
        reason = await take_on(registry, need, self._revision(need.name), salt)
        TUNING.expect_requests(registry.models.concurrent_requests)
        return reason

    def _revision(self, name: str) -> str | None:
        if name not in self._revisions:
            revision = _code_revision(self._registry, name)
            module = name.partition(":")[0]
            # A module is imported once, so this function may be older than its file.
            is_stale = any(
                other.partition(":")[0] == module and _code_revision(self._registry, other) != known
                for other, known in self._revisions.items()
            )
            self._revisions[name] = "unknown" if is_stale else revision
        return self._revisions[name]


def _registry_of(config: Config) -> Registry:
    return Registry(config, lanes_of(Settings(local_lanes(config.lanes, ()))), StderrLog())


def _code_revision(registry: Registry, name: str) -> str | None:
    handler = registry.handlers.get(name)
    return None if handler is None or name.startswith(MODEL) else source_revision(name, handler.function)


def _setup_of(config: Config, origin: Path, salt: str) -> dict[str, str]:
    aspects = {"folder": str(origin), "configuration": (config.models, config.lanes), "environment": environment()}
    return salted(aspects, salt)

"""A cache of the workflows that triggers or goals start, so that a firing and its run can share one commit."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from wsaios.definitions.triggers.targets import input_flaw
from wsaios.definitions.workflow.plan import plan_of
from wsaios.kernel.clock import Rng
from wsaios.kernel.errors import UnknownWorkflow
from wsaios.kernel.ports.ledger import DefinitionOf, QueryResult
from wsaios.kernel.workflows.trigger import StartWorkflow, TriggerSpec
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.workflows.catalog import Catalog
from wsaios.scheduler.core.workflows.live_run import CompiledWorkflow

_NOT_IN_LEDGER: Final = "its definition is not in this ledger; publish it again"


class PlanCache:
    """Holds the compiled versions to which triggers' new runs are routed. Each is fetched from the ledger once.

    `changed` is called when a version has been loaded or a name's route changes. For a version that cannot be loaded,
    the cache holds the reason until something is published under that name.
    """

    def __init__(self, table: TaskTable, catalog: Catalog, rng: Rng, changed: Callable[[], None]) -> None:
        self._table = table
        self._catalog = catalog
        self._rng = rng
        self._wanted_names: frozenset[str] = frozenset()
        self._compiled_workflows: dict[str, CompiledWorkflow | str] = {}
        self._being_loaded: set[str] = set()
        # The pairs of a trigger's name and a routed version for which the input has been checked.
        self._checked: set[tuple[str, str]] = set()
        self._on_change = changed
        catalog.listeners.append(self._published)

    def want(self, names: Iterable[str]) -> None:
        """Cache the versions that new runs of these workflows can get. Fetch the missing ones, and drop all others."""
        self._wanted_names = frozenset(names)
        wanted = {version for name in self._wanted_names for version in self._catalog.shares(name)}
        self._compiled_workflows = {
            version: compiled for version, compiled in self._compiled_workflows.items() if version in wanted
        }
        for version in sorted(wanted - self._compiled_workflows.keys() - self._being_loaded):
            self._being_loaded.add(version)
            self._table.ask(DefinitionOf(version), partial(self._definition_loaded, version))

    def ready(self, name: str) -> bool:
        """Return whether every routed version of a workflow is either loaded or known to be unavailable."""
        return self._catalog.shares(name).keys() <= self._compiled_workflows.keys()

    def flaw(self, name: str) -> str:
        """Return why no run of a workflow can start, or an empty string. One usable version on its route is enough."""
        shares = self._catalog.shares(name)
        versions = [self._compiled_workflows.get(version) for version in shares]
        if not shares:
            return str(UnknownWorkflow(name))
        flaws = [compiled for compiled in versions if isinstance(compiled, str)]
        return str(UnknownWorkflow(name, flaws[0])) if len(flaws) == len(versions) else ""

    def warn_of_refused_inputs(self, specs: Iterable[TriggerSpec]) -> None:
        """Warn of each trigger whose input a version refuses, once after that version has begun to get new runs."""
        checked_before = self._checked
        self._checked = set()
        for spec in specs:
            if not isinstance(spec.start, StartWorkflow):
                continue
            for version in self._catalog.shares(spec.start.workflow):
                compiled = self._compiled_workflows.get(version)
                if not isinstance(compiled, CompiledWorkflow):
                    continue
                self._checked.add((spec.name, version))
                if (spec.name, version) not in checked_before and (flaw := input_flaw(spec, compiled.plan)):
                    message = "a trigger cannot start a current version of its workflow"
                    self._table.warn(message, trigger=spec.name, version=version[:12], reason=flaw)

    def choose(self, name: str) -> CompiledWorkflow:
        """Pick the version for a new run at random, weighted by the workflow's route.

        Raises:
            UnknownWorkflow: The name was never published, or the chosen definition is missing or unreadable.
        """
        shares = self._catalog.shares(name)
        compiled: CompiledWorkflow | str | None = None
        if not shares:
            raise UnknownWorkflow(name)
        remaining = self._rng.random() * sum(shares.values())
        for version, share in shares.items():
            remaining -= share
            if remaining < 0:
                compiled = self._compiled_workflows.get(version)
                break
        if not isinstance(compiled, CompiledWorkflow):
            raise UnknownWorkflow(name, compiled or _NOT_IN_LEDGER)
        return compiled

    def _published(self, name: str) -> None:
        """Load the versions of a workflow that has changed, including those that could not be loaded before."""
        if name in self._wanted_names:
            for version in self._catalog.shares(name):
                if isinstance(self._compiled_workflows.get(version), str):
                    del self._compiled_workflows[version]
            self.want(self._wanted_names)
            self._on_change()

    def _definition_loaded(self, version: str, answer: QueryResult) -> None:
        self._being_loaded.discard(version)
        if any(version in self._catalog.shares(name) for name in self._wanted_names):
            definitions = answer.definitions
            compiled = self._compile(version, definitions[0].content) if definitions else _NOT_IN_LEDGER
            self._compiled_workflows[version] = compiled
            self._on_change()

    def _compile(self, version: str, content: bytes) -> CompiledWorkflow | str:
        try:
            return CompiledWorkflow(plan_of(content))
        except Exception as error:  # noqa: BLE001  # a bad definition must not crash the scheduler
            why = f"{type(error).__name__}: {error}"
            self._table.warn("cannot read the definition of a trigger's workflow", version=version, reason=why)
            return f"its definition cannot be read ({why}); publish another version of it"

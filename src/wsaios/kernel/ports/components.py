"""The scheduler core's interfaces to the five goal components, and the buffer for their changes."""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from wsaios.kernel.goals.goal import Goal, GoalState, GoalView, Progress
from wsaios.kernel.ports.change import Change
from wsaios.kernel.ports.rules import RelationReader, StateReader, Verdict
from wsaios.kernel.ports.search import Samplers
from wsaios.kernel.workflows.trigger import TriggerParsers

PROGRESS: Final = "progress"
"""The fact component under which the goal loop stores each goal's progress."""


class Goals(Protocol):
    """The queue of goals."""

    def add_for_client(
        self, desc: str, priority: int | None, cadence_s: float | None, tenant: str, options: Mapping[str, Any]
    ) -> tuple[str, str]:
        """Add a goal or replace its options. Return its id, and a warning or an empty string."""

    def update(self, /, goal: str, **options: Any) -> None:
        """Change only these options of a goal."""

    def pause(self, goal: str) -> None:
        """Pause a goal."""

    def resume(self, goal: str) -> None:
        """Resume a paused goal."""

    def finish(self, goal: str) -> None:
        """Abandon a goal."""

    def remove(self, goal: str) -> None:
        """Delete a finished goal, if it exists."""

    def get(self, goal: str) -> GoalView:
        """Return a goal with its progress."""

    def all(self) -> list[GoalView]:
        """Return every goal with its progress."""

    def open(self) -> Sequence[Goal]:
        """Return all open goals in queue order."""

    def find(self, goal: str) -> Goal | None:
        """Return the goal with this id, or None."""

    def mark(self, goal: str, state: GoalState, reason: str = "") -> None:
        """Set the state of an open goal and its reason."""

    def report(self, goal: str, progress: Progress) -> None:
        """Set the progress that `get` shows."""

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load the stored goals from (key, value) pairs."""


class States(StateReader, Protocol):
    """The store of state values under dotted keys."""

    @property
    def revision(self) -> int:
        """The version of the whole state, which grows with every change."""

    def version(self, key: str) -> int:
        """Return the version of a key, or 0 if it has no value."""

    def get(self, key: str, default: Any = None) -> Any:
        """Return the value at a dotted key, or `default`."""

    def set(self, key: str, value: Any) -> None:
        """Set the value at a dotted key."""

    def snapshot(self) -> dict[str, Any]:
        """Return a deep copy of the whole state."""

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load the stored state from (key, value) pairs."""


class Relations(RelationReader, Protocol):
    """The graph of entities and links."""

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load the stored entities and links from (key, value) pairs."""


class Rules(Protocol):
    """The rules that propose actions for a goal."""

    def run(self, goal: Any, state: Any, relations: Any) -> Any:
        """Evaluate the rules and return their matches, proposed actions and score."""

    @property
    def revision(self) -> int:
        """A number that changes whenever the set of rules does. It is 0 until the first rule is added."""

    def advise(
        self,
        goal: Mapping[str, Any],
        outcomes: Sequence[Mapping[str, Any]],
        state: StateReader,
        relations: RelationReader,
        *,
        fired_before: Iterable[str] = (),
    ) -> Verdict:
        """Return the verdict of all rules on a goal, given its last outcomes, newest first."""

    def effects(self, names: Iterable[str]) -> Mapping[str, Verdict]:
        """Return what each of these rules does by itself when it fires."""

    def forget(self, goal: str) -> None:
        """Drop the results that are cached for the goal with this id."""


class Optimizer(Protocol):
    """The component that chooses a strategy for a goal."""

    def optimize(
        self, goal: Any, state: Any, rules_result: Any, *, feasible: Callable[[Any], bool] | None = None
    ) -> Any:
        """Return the strategy to try next, or None if none is feasible."""

    def tell(self, actions: Sequence[Any], *, ok: bool, duration_s: float) -> None:
        """Record the outcome and duration of a strategy's actions."""

    @property
    def size(self) -> int:
        """The default population of the genetic algorithm."""

    def templates(self) -> Sequence[Mapping[str, Any]]:
        """Return the templates."""

    def retry(self, feasible: Callable[[Any], bool]) -> Mapping[str, Any] | None:
        """Return a feasible template that has failed before, or None."""

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load the stored templates and outcomes from (key, value) pairs."""


class ComponentSet(Protocol):
    """The five goal components of one scheduler."""

    @property
    def goals(self) -> Goals:
        """The goal queue."""

    @property
    def state(self) -> States:
        """The state store."""

    @property
    def relations(self) -> Relations:
        """The relation store."""

    @property
    def rules(self) -> Rules:
        """The rule engine."""

    @property
    def optimizer(self) -> Optimizer:
        """The strategy optimizer."""


class Changes:
    """A buffer of component changes that are not yet durable.

    `take` moves the new changes into the commit being built. Call `handed` when that commit is sent, `kept` when it is
    durable, and `again` when its outcome is unknown. `count` is the total number of changes received.
    """

    def __init__(self, wake: Callable[[], None], now_us: Callable[[], int] = lambda: 0) -> None:
        """Start empty. `wake` is called after every change, on the thread that made it."""
        self._wake = wake
        self._now_us = now_us
        self._fresh: list[tuple[Change, int]] = []
        self._drafted: list[tuple[Change, int]] = []
        self._sent: deque[list[tuple[Change, int]]] = deque()
        self.count = 0

    def __call__(self, change: Change) -> None:
        """Record a change. May be called from any thread."""
        self._fresh.append((change, self._now_us()))
        self.touch()

    def touch(self) -> None:
        """Count a change and wake the scheduler. Called directly for a change that is not stored."""
        self.count += 1
        self._wake()

    def take(self) -> list[tuple[str, str, Any]]:
        """Return the new changes as (component, key, value), for the commit being built."""
        if not self._fresh:
            return []
        fresh = self._fresh
        self._fresh = []
        self._drafted.extend(fresh)
        return [(change.component, change.key, change.value) for change, _ in fresh]

    def handed(self) -> None:
        """Mark the taken changes as sent. Commits become durable in the order in which they are sent."""
        self._sent.append(self._drafted)
        self._drafted = []

    def kept(self) -> None:
        """Drop the changes of the oldest commit in flight, which is now durable."""
        self._sent.popleft()

    def again(self) -> None:
        """Requeue all changes taken since the last durable commit, because they may have been lost."""
        self._fresh[:0] = [change for sent in (*self._sent, self._drafted) for change in sent]
        self._sent.clear()
        self._drafted = []

    def coalesce(self) -> list[tuple[Change, int]]:
        """Keep only the last change of each fact, to bound memory on standby. Return those with their times."""
        count = len(self._fresh)
        last = {(pending[0].component, pending[0].key): pending for pending in self._fresh[:count]}
        # Replace only this slice: other threads may have appended changes in the meantime.
        self._fresh[:count] = last.values()
        return list(last.values())

    def revise(self, revised: Callable[[Change, int], Change | None]) -> None:
        """Replace the last change of each fact by what `revised` returns for it and its time. None drops it."""
        pending = [(revised(change, made_us), made_us) for change, made_us in self.coalesce()]
        self._fresh[: len(pending)] = [(change, made_us) for change, made_us in pending if change is not None]

    def overlay(self, facts: Mapping[str, dict[str, object]]) -> None:
        """Apply the pending changes to facts loaded from the ledger, and requeue them for the next commit."""
        self.again()
        for change, _ in self._fresh:
            if change.value is None:
                facts[change.component].pop(change.key, None)
            else:
                facts[change.component][change.key] = change.value

    def clear(self) -> None:
        """Drop all changes made before the ledger was loaded; the components emit them again when they load."""
        self._fresh.clear()
        self._drafted.clear()
        self._sent.clear()


class CoreComponents(NamedTuple):
    """The five components, their change buffer, the parsers for triggers (if None, none fires) and the samplers."""

    component_set: ComponentSet
    changes: Changes
    languages: TriggerParsers | None = None
    samplers: Samplers | None = None


def by_component(facts: Iterable[tuple[str, str, object]]) -> defaultdict[str, dict[str, object]]:
    """Group the ledger's (component, key, value) facts by component, in the form that `load` takes."""
    grouped: defaultdict[str, dict[str, object]] = defaultdict(dict)
    for component, key, value in facts:
        grouped[component][key] = value
    return grouped


def load(component_set: ComponentSet, facts: Mapping[str, Mapping[str, object]]) -> None:
    """Load each component's stored facts into it."""
    component_set.goals.load(facts.get("goals", {}).items())
    for goal, progress in facts.get(PROGRESS, {}).items():
        component_set.goals.report(goal, msgspec.convert(progress, Progress))
    component_set.state.load(facts.get("state", {}).items())
    component_set.relations.load(facts.get("relations", {}).items())
    component_set.optimizer.load(facts.get("optimizer", {}).items())

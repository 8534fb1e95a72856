"""A priority queue of long-running goals."""

import hashlib
import heapq
from collections.abc import Iterable
from typing import Final, TypedDict

import msgspec

from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput, UnknownGoal
from wsaios.kernel.retry import LONGEST_WAIT_S
from wsaios.kernel.task import NAME_LENGTH, PRIORITY_INPUT_MAX
from wsaios.ports.change import Change, Sink

DEFAULT_PRIORITY: Final = 5
DEFAULT_CADENCE_S: Final = 1.0
_COMPACT_ABOVE: Final = 64


class Goal(msgspec.Struct, frozen=True):
    """A goal that the scheduler pursues until it is finished.

    Attributes:
        id: The id, derived from the tenant and the description.
        desc: The description.
        priority: Larger values go first.
        cadence_s: The minimum number of seconds between two plans for the goal; None means 1 s.
        tenant: The tenant that owns the goal and its actions.
        done: Whether the goal is finished.
        seq: The goal's position in the order of arrival.
    """

    id: str
    desc: str
    priority: int
    cadence_s: float | None
    tenant: str
    done: bool
    seq: int

    @property
    def interval_s(self) -> float:
        """The minimum number of seconds between two plans for the goal."""
        return DEFAULT_CADENCE_S if self.cadence_s is None else self.cadence_s


class NextGoal(TypedDict):
    """The goal that `GoalQueue.get_next` returns."""

    id: str
    desc: str
    priority: int
    done: bool


def goal_id(desc: str, tenant: str = "default") -> str:
    """Return the id of a goal. It depends only on the arguments, so every process computes the same one."""
    digest = hashlib.blake2b(msgspec.json.encode([tenant, desc]), digest_size=10)
    return f"goal_{digest.hexdigest()}"


class GoalQueue:
    """A queue of goals, ordered by descending priority and then by arrival.

    If `sink` is given, it receives the whole goal, keyed by its id, after every change.
    """

    component: Final = "goals"

    def __init__(self, *, sink: Sink | None = None) -> None:
        self._sink = sink
        self._loaded = False
        self._goals: dict[str, Goal] = {}
        self._order: list[tuple[int, int, str]] = []
        self._finish_on_load: dict[str, None] = {}
        self._next_seq = 0

    def add(
        self, desc: str, priority: int = DEFAULT_PRIORITY, *, cadence_s: float | None = None, tenant: str = "default"
    ) -> str:
        """Add a goal and return its id. The same description and tenant always give the same id.

        Adding an open goal again updates it and keeps its order of arrival. Adding a finished goal reopens it, behind
        the other goals of the same priority.

        Args:
            desc: The description of the goal.
            priority: Larger values go first.
            cadence_s: The minimum number of seconds between two plans for the goal. None keeps the current value,
                which is 1 s for a new goal.
            tenant: The tenant that owns the goal and its actions.

        Raises:
            InvalidInput: the description is empty, the cadence is out of range, or the priority or tenant is not valid
                for a task.
        """
        _check(desc, priority, cadence_s, tenant)
        key = goal_id(desc, tenant)
        self._finish_on_load.pop(key, None)
        self._upsert(Goal(key, desc, priority, cadence_s, tenant, done=False, seq=0))
        return key

    def get_next(self) -> NextGoal | None:
        """Return the first open goal without removing it, or None if no goal is open."""
        while self._order:
            goal = self._goals.get(self._order[0][2])
            if goal is not None and not goal.done and _rank(goal) == self._order[0]:
                return {"id": goal.id, "desc": goal.desc, "priority": goal.priority, "done": goal.done}
            heapq.heappop(self._order)
        return None

    def finish(self, goal: str) -> None:
        """Mark the goal with this id as done. Finishing it again has no effect.

        If the queue has a sink and `load` has not been called yet, an unknown id is remembered, and `load` finishes it.

        Raises:
            UnknownGoal: no goal has this id.
        """
        found = self._goals.get(goal)
        if found is not None:
            if not found.done:
                self._put(msgspec.structs.replace(found, done=True))
        elif self._sink is not None and not self._loaded:
            self._finish_on_load[goal] = None
        else:
            raise UnknownGoal(goal)

    def open(self) -> list[Goal]:
        """Return all open goals in queue order."""
        return sorted((goal for goal in self._goals.values() if not goal.done), key=_rank)

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored goals from (key, value) pairs.

        The first call reapplies the goals added since construction on top of the stored ones and sends each to the sink
        again, superseding the changes sent before. Later calls replace all goals with `facts`.

        Raises:
            UnknownGoal: an earlier `finish` named an id that is not among the stored goals either.
        """
        pending = [] if self._loaded else sorted(self._goals.values(), key=lambda goal: goal.seq)
        self._goals = {key: msgspec.convert(value, Goal) for key, value in facts}
        self._next_seq = max((goal.seq + 1 for goal in self._goals.values()), default=0)
        self._compact()
        self._loaded = True
        for goal in pending:
            self._upsert(goal, emit=True)
            if goal.done:
                self.finish(goal.id)
        finish, self._finish_on_load = self._finish_on_load, {}
        for key in finish:
            self.finish(key)

    def _upsert(self, wanted: Goal, *, emit: bool = False) -> None:
        found = self._goals.get(wanted.id)
        cadence_s = found.cadence_s if found and wanted.cadence_s is None else wanted.cadence_s
        seq = found.seq if found and not found.done else self._next_seq
        self._next_seq = max(self._next_seq, seq + 1)
        goal = msgspec.structs.replace(wanted, cadence_s=cadence_s, done=False, seq=seq)
        if emit or goal != found:
            self._put(goal)

    def _put(self, goal: Goal) -> None:
        self._goals[goal.id] = goal
        if not goal.done:
            heapq.heappush(self._order, _rank(goal))
            if len(self._order) > 2 * len(self._goals) + _COMPACT_ABOVE:
                self._compact()
        if self._sink is not None:
            self._sink(Change(self.component, goal.id, msgspec.to_builtins(goal)))

    def _compact(self) -> None:
        # Stale entries stay in the heap until they reach the top, so goals that change often would fill it.
        self._order = [_rank(goal) for goal in self._goals.values() if not goal.done]
        heapq.heapify(self._order)


def _rank(goal: Goal) -> tuple[int, int, str]:
    return (-goal.priority, goal.seq, goal.id)


def _check(desc: object, priority: object, cadence_s: object, tenant: object) -> None:
    for name, text in (("desc", desc), ("tenant", tenant)):
        if not isinstance(text, str) or not text.strip():
            raise InvalidInput(f"goal {name}", f"must be a non-blank string, not {text!r}")
        checked(text, f"goal {name}")
    # A goal's actions run as tasks with its priority and tenant, so the same rules apply.
    if len(str(tenant)) > NAME_LENGTH or not str(tenant).isprintable():
        raise InvalidInput("goal tenant", f"must be 1 to {NAME_LENGTH} printable characters, not {tenant!r:.80}")
    if isinstance(priority, bool) or not isinstance(priority, int):
        raise InvalidInput(
            "goal priority", f"{priority!r} is not an int; larger goes first, and the default is {DEFAULT_PRIORITY}"
        )
    if not -PRIORITY_INPUT_MAX <= priority <= PRIORITY_INPUT_MAX:
        raise InvalidInput(
            "goal priority", f"must be from {-PRIORITY_INPUT_MAX} to {PRIORITY_INPUT_MAX}, like a task's priority"
        )
    if cadence_s is None:
        return
    if isinstance(cadence_s, bool) or not isinstance(cadence_s, (int, float)) or not 0 < cadence_s <= LONGEST_WAIT_S:
        reason = f"must be a number of seconds above 0 and at most {LONGEST_WAIT_S:g}"
        raise InvalidInput("goal cadence_s", reason)

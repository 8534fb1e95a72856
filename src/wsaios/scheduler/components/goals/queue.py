"""A priority queue of long-running goals."""

import hashlib
import heapq
from collections.abc import Iterable
from typing import Any, Final, TypedDict

import msgspec

from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput, NotPossible, UnknownGoal
from wsaios.kernel.expression import Expressions
from wsaios.kernel.goals.confirmation import confirmed_value
from wsaios.kernel.goals.goal import (
    DEFAULT_PRIORITY,
    Goal,
    GoalOptions,
    GoalState,
    GoalView,
    Progress,
    extended,
    only_extends,
)
from wsaios.kernel.ports.change import Change, Sink
from wsaios.kernel.retry import LONGEST_WAIT_S
from wsaios.kernel.task import NAME_LENGTH, PRIORITY_INPUT_MAX
from wsaios.scheduler.components.goals.options import options_of

_COMPACT_ABOVE: Final = 64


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

    If `sink` is given, it receives the whole goal, keyed by its id, after every change. `expressions` checks
    the syntax of metrics.
    """

    component: Final = "goals"

    def __init__(self, *, sink: Sink | None = None, expressions: Expressions | None = None) -> None:
        self._sink = sink
        self._expressions = expressions
        self._progress: dict[str, Progress] = {}
        self._loaded = False
        self._goals: dict[str, Goal] = {}
        # A heap. Programs may have pickled a queue, so the attributes keep their names.
        self._order: list[tuple[int, int, str]] = []
        # The unknown ids that were passed to `finish` before `load`, as an ordered set.
        self._finish_on_load: dict[str, None] = {}
        # The goals that were added before `load` with only a budget or a deadline, each with the given priority.
        self._extensions_on_load: dict[str, int | None] = {}
        self._next_seq = 0

    def add(
        self,
        desc: str,
        priority: int | None = None,
        *,
        cadence_s: float | None = None,
        tenant: str = "default",
        **options: Any,
    ) -> str:
        """Add a goal and return its id. The same description and tenant always give the same id.

        Adding an unfinished goal again updates it. It keeps its place among goals of the same priority and its
        measurements, and stays paused if it was. Adding a finished goal reopens it, behind the other goals of the same
        priority. Unless it was abandoned, a goal that is given only a `budget` or a `deadline` keeps its other options,
        the units of its budget that are not named, and its priority unless one is given.

        Args:
            desc: The description of the goal.
            priority: Larger values go first. None means 5.
            cadence_s: The minimum number of seconds between the starts of two cycles of the goal. None keeps the
                current value, which is 1 s for a new goal.
            tenant: The tenant that owns the goal and its actions.
            **options: Any of the following. If any is given, they replace all earlier options, except as above.

        - `metric`: a state key, or a CEL expression over `state`, `result`, `results`, `usage` and `params`.
        - `direction` (``"up"`` or ``"down"``) and `target`: the goal is reached while the metric is at or past it.
        - `confirm`: for a noisy score, how many further trials of a setting must meet the target on average.
        - `strategies`: a list of ``{"actions": […], "params": {…}}`` or ``{"workflow": NAME, "params": {…}}``.
        - `deadline`, and `budget` with `seconds`, `tokens` or `cost`: when the goal expires.
        - `weight`, `time_weight`, `token_weight`, `cost_weight`, `cumulative`: how the reward is computed.
        - `sampler` (``"ga"``, ``"tpe"``, ``"bandit"`` or ``"random"``) and `size`: how settings are searched.
        - `settle_s`, `timeout_s`: how long to wait for a late change of the metric, and for a whole cycle.

        Raises:
            InvalidInput: the description is empty, the cadence or an option is invalid, or the priority or tenant is
                not valid for a task.
        """
        new_priority = DEFAULT_PRIORITY if priority is None else priority
        _check_arguments(desc, new_priority, cadence_s, tenant)
        parsed = options_of(options, self._expressions)
        key = goal_id(desc, tenant)
        self._finish_on_load.pop(key, None)
        wanted = Goal(key, desc, new_priority, cadence_s, tenant, done=False, seq=0, options=parsed)
        if only_extends(options):
            wanted = self._merged_with_existing(wanted, priority)
            self._note_extension(key, priority)
        else:
            self._extensions_on_load.pop(key, None)
        self._upsert(wanted)
        return key

    def get_next(self) -> NextGoal | None:
        """Return the first active goal without removing it, or None if no goal is active."""
        while self._order:
            _, _, key = self._order[0]
            goal = self._goals.get(key)
            if goal is not None and goal.state == "active" and _rank(goal) == self._order[0]:
                return {"id": goal.id, "desc": goal.desc, "priority": goal.priority, "done": goal.done}
            heapq.heappop(self._order)
        return None

    def finish(self, goal: str) -> None:
        """Abandon the goal with this id. Finishing it again has no effect.

        If the queue has a sink and `load` has not been called yet, the goal may be among the stored ones. An unknown id
        then raises no error here, and `load` finishes that goal.

        Raises:
            UnknownGoal: no goal has this id.
        """
        known = self._goals.get(goal)
        if known is not None:
            if not known.done:
                self._store(msgspec.structs.replace(known, done=True, status="active", reason=""))
        elif self._sink is not None and not self._loaded:
            self._finish_on_load[goal] = None
        else:
            raise UnknownGoal(goal)

    def pause(self, goal: str) -> None:
        """Start no more cycles for a goal until `resume`. A cycle in progress completes.

        Raises:
            UnknownGoal: no goal has this id.
            NotPossible: the goal has expired or was abandoned.
        """
        self.mark(self._unfinished(goal, "pause").id, "paused")

    def resume(self, goal: str) -> None:
        """End the pause of a goal. This has no effect on an open goal that is not paused.

        Raises:
            UnknownGoal: no goal has this id.
            NotPossible: the goal has expired or was abandoned.
        """
        if self._unfinished(goal, "resume").state == "paused":
            self.mark(goal, "active")

    def get(self, goal: str) -> GoalView:
        """Return a goal as a dict, with its `state`, the `reason` for it, the metric's `value` and the `best` setting.

        Raises:
            UnknownGoal: no goal has this id.
        """
        return _view(self._get_or_raise(goal), self._progress.get(goal) or Progress())

    def all(self) -> list[GoalView]:
        """Return every goal as `get` does, in queue order, with the finished ones last."""
        return [self.get(goal.id) for goal in sorted(self._goals.values(), key=lambda goal: (goal.done, _rank(goal)))]

    def find(self, goal: str) -> Goal | None:
        """Return the stored form of a goal, or None."""
        return self._goals.get(goal)

    def mark(self, goal: str, state: GoalState, reason: str = "") -> None:
        """Set the state of an open goal and its reason. The goal loop calls this."""
        known = self._get_or_raise(goal)
        if not known.done and (known.status, known.reason) != (state, reason):
            self._store(
                msgspec.structs.replace(known, done=state in {"expired", "abandoned"}, status=state, reason=reason)
            )

    def report(self, goal: str, progress: Progress) -> None:
        """Set the progress that `get` shows. The goal loop calls this, and stores the progress itself."""
        self._progress[goal] = progress

    def open(self) -> list[Goal]:
        """Return the active, paused and reached goals in queue order."""
        return sorted((goal for goal in self._goals.values() if not goal.done), key=_rank)

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored goals from (key, value) pairs.

        The first call keeps the goals that were added before it: it applies them on top of the stored ones, and sends
        them to the sink again, in place of the changes sent earlier. Later calls replace all goals with `facts`.

        Raises:
            UnknownGoal: an earlier `finish` named an id that is not among the stored goals either.
        """
        pending = [] if self._loaded else sorted(self._goals.values(), key=lambda goal: goal.seq)
        self._goals = {key: msgspec.convert(value, Goal) for key, value in facts}
        self._next_seq = max((goal.seq + 1 for goal in self._goals.values()), default=0)
        self._compact()
        self._loaded = True
        for goal in pending:
            is_extension = goal.id in self._extensions_on_load
            wanted = self._merged_with_existing(goal, self._extensions_on_load.pop(goal.id)) if is_extension else goal
            self._upsert(wanted, emit=True)
            if goal.done:
                self.finish(goal.id)
            elif goal.state == "paused":
                self.pause(goal.id)
        finish = self._finish_on_load
        self._finish_on_load = {}
        for key in finish:
            self.finish(key)

    def _get_or_raise(self, goal: str) -> Goal:
        known = self._goals.get(goal)
        if known is None:
            raise UnknownGoal(goal)
        return known

    def _unfinished(self, goal: str, verb: str) -> Goal:
        known = self._get_or_raise(goal)
        if known.done:
            raise NotPossible(verb, goal, known.state, "add it again to reopen it")
        return known

    def _note_extension(self, key: str, priority: int | None) -> None:
        """Before `load`, note a goal that was given only a budget or a deadline, so that it keeps its stored options.

        That does not apply if the program has already given the goal other options.
        """
        if self._loaded:
            return
        if key in self._extensions_on_load:
            if priority is not None:
                self._extensions_on_load[key] = priority
        elif key not in self._goals or self._goals[key].options == GoalOptions():
            self._extensions_on_load[key] = priority

    def _merged_with_existing(self, wanted: Goal, priority: int | None) -> Goal:
        """Complete a goal that was given only a budget or a deadline, if it exists and was not abandoned."""
        existing = self._goals.get(wanted.id)
        if existing is None or existing.state == "abandoned":
            return wanted
        kept_priority = existing.priority if priority is None else priority
        options = extended(msgspec.to_builtins(existing.options), msgspec.to_builtins(wanted.options))
        return msgspec.structs.replace(wanted, priority=kept_priority, options=msgspec.convert(options, GoalOptions))

    def _upsert(self, wanted: Goal, *, emit: bool = False) -> None:
        """Add or reopen a goal, or update an unfinished one. With `emit`, store it even if nothing has changed."""
        existing = self._goals.get(wanted.id)
        cadence_s = existing.cadence_s if existing and wanted.cadence_s is None else wanted.cadence_s
        seq = existing.seq if existing and not existing.done else self._next_seq
        self._next_seq = max(self._next_seq, seq + 1)
        options = existing.options if existing and wanted.options == GoalOptions() else wanted.options
        status, reason = (existing.status, existing.reason) if existing and not existing.done else ("active", "")
        goal = msgspec.structs.replace(
            wanted, cadence_s=cadence_s, done=False, seq=seq, options=options, status=status, reason=reason
        )
        if emit or goal != existing:
            self._store(goal)

    def _store(self, goal: Goal) -> None:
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


def _view(goal: Goal, progress: Progress) -> GoalView:
    options = goal.options
    # Values that were measured with an earlier metric are not shown.
    current = progress if progress.metric == options.metric else Progress()
    view: GoalView = {
        "id": goal.id,
        "desc": goal.desc,
        "priority": goal.priority,
        "tenant": goal.tenant,
        "cadence_s": goal.interval_s,
        "done": goal.done,
        "state": goal.state,
        "reason": goal.reason,
        "metric": options.metric,
        "direction": options.direction,
        "target": options.target,
        "weight": options.weight,
        "value": current.value,
        "cycles": progress.cycles,
        "spent": {"seconds": progress.seconds, "tokens": progress.tokens, "cost": progress.cost},
        "best": msgspec.to_builtins(current.best),
        "options": msgspec.to_builtins(options),
        "metric_since": progress.since if current is progress else progress.cycles,
    }
    if current.excluded:
        view["best_excluded"] = current.excluded
    if progress.held_by and not goal.done:
        view["held_by"] = list(progress.held_by)
    if (confirmed := confirmed_value(current.confirmation, options)) is not None:
        view["confirmed"] = confirmed
    return view


def _rank(goal: Goal) -> tuple[int, int, str]:
    """Return a goal's entry in the heap: the highest priority sorts first, and then the earliest arrival."""
    return (-goal.priority, goal.seq, goal.id)


def _check_arguments(desc: object, priority: object, cadence_s: object, tenant: object) -> None:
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

"""The goal loop: gives each open goal one plan per interval and runs the plan's actions in sequence."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.states import State
from wsaios.kernel.task import NewTask
from wsaios.ports.components import CoreComponents, OpenGoal
from wsaios.ports.events import Closed, Submit
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission

_PLAN: Final = "plan"
_BOUND: Final = "bindings"
_MISSING: Final = object()


class GoalPlan(msgspec.Struct):
    """The progress of one strategy for a goal. `at` is the index of the current action and `task` is its task id."""

    goal: str
    tenant: str
    priority: int
    actions: list[str]
    begun_us: int
    at: int = 0
    task: int = 0
    bound: dict[str, Any] = {}


class GoalLoop:
    """Plans and runs the actions of open goals, with at most one plan in flight per goal.

    Each plan is stored as a fact, with the id of the task that it waits for, so it survives a restart.
    """

    def __init__(self, table: TaskTable, admission: Admission, components: CoreComponents) -> None:
        self._table = table
        self._admission = admission
        self._component_set = components.component_set
        self._changes = components.changes
        self._plans: dict[str, GoalPlan] = {}
        self._by_task: dict[int, GoalPlan] = {}
        self._due: dict[str, int] = {}
        self._changes_seen = -1

    def recover(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Resume the plans that the previous owner stored."""
        for component, goal, value in facts:
            if component == _PLAN:
                plan = msgspec.convert(value, GoalPlan)
                self._plans[goal] = self._by_task[plan.task] = plan

    def run(self) -> list[tuple[str, str, Any]]:
        """Advance the plans whose action finished in this step, and start those that are due.

        Returns the facts that the components changed.
        """
        for closed in list(self._table.effects.closed) if self._by_task else ():
            plan = self._by_task.pop(closed.outcome.id, None)
            if plan is not None:
                self._advance(plan, closed)
        changed = self._changes.count != self._changes_seen
        if changed or any(due <= self._table.now_us for due in self._due.values()):
            self._begin()
        changes = self._changes.take()
        self._table.commit.facts.extend(changes)
        self._changes_seen = self._changes.count
        return changes

    def replan(self) -> None:
        """Force the next step to plan again, because the set of feasible strategies may have changed."""
        self._changes_seen = -1

    def next_us(self) -> int | None:
        """Return when the next plan is due, or None."""
        return min(self._due.values(), default=None)

    def _begin(self) -> None:
        now, due = self._table.now_us, {}
        for goal in self._component_set.goals.open():
            at = self._due.get(goal.id, now)
            if goal.id in self._plans:
                continue
            if at > now or not self._plan(goal):
                due[goal.id] = at
        # A goal without a feasible strategy gets no timer: it is reconsidered only when something changes.
        self._due = {goal: at for goal, at in due.items() if at > now}

    def _plan(self, goal: OpenGoal) -> bool:
        component_set = self._component_set
        facts = {"id": goal.id, "desc": goal.desc, "priority": goal.priority, "done": False}
        state = component_set.state.snapshot()
        advice = component_set.rules.run(facts, state, component_set.relations.query())
        strategy = component_set.optimizer.optimize(facts, state, advice, feasible=self._feasible)
        if strategy is None:
            return False
        plan = GoalPlan(goal.id, goal.tenant, goal.priority, list(strategy["params"]["actions"]), self._table.now_us)
        self._plans[goal.id] = plan
        self._submit_action(plan, _MISSING)
        return True

    def _feasible(self, template: Mapping[str, Any]) -> bool:
        """Return whether every action has a registered handler and all its required arguments can be bound."""
        for position, action in enumerate(template["actions"]):
            spec = self._table.executor.handlers.get(action) if isinstance(action, str) else None
            if spec is None:
                return False
            unbound = [name for name in spec.required if self._last(action, name) is _MISSING]
            if len(unbound) > (1 if position else 0):
                return False
        return True

    def _submit_action(self, plan: GoalPlan, before: object) -> None:
        """Submit the plan's current action. `before` is the result of the previous action."""
        action = plan.actions[plan.at]
        spec = self._table.executor.handlers.get(action)
        arguments: dict[str, Any] = {}
        for name in spec.required if spec is not None else ():
            value = self._bind(action, name, before)
            if value is _MISSING:
                self._end(plan, ok=False)
                return
            arguments[name] = value
        plan.bound = arguments
        new = NewTask(action, msgspec.json.encode(arguments), tenant=plan.tenant, priority=plan.priority)
        self._admission.submit(Submit(None, [new]))
        plan.task = new.id
        self._by_task[new.id] = plan
        self._table.commit.facts.append((_PLAN, plan.goal, msgspec.to_builtins(plan)))

    def _bind(self, action: str, name: str, before: object) -> object:
        if before is _MISSING:
            return self._last(action, name)
        if isinstance(before, dict) and name in before:
            return before[name]
        spec = self._table.executor.handlers[action]
        unbound = [each for each in spec.required if self._last(action, each) is _MISSING]
        if len(spec.required) == 1 or unbound == [name]:
            return before
        return self._last(action, name)

    def _last(self, action: str, name: str) -> object:
        try:
            return self._component_set.state.get(f"{_BOUND}.{action}.{name}", _MISSING)
        except InvalidInput:
            # Some handler names are not valid in a state key.
            return _MISSING

    def _advance(self, plan: GoalPlan, closed: Closed) -> None:
        if closed.outcome.state != State.SUCCEEDED:
            self._end(plan, ok=False)
            return
        action = plan.actions[plan.at]
        for name, value in plan.bound.items():
            # If the state rejects the value, later plans cannot reuse it, but this plan can continue.
            with suppress(InvalidInput):
                self._component_set.state.set(f"{_BOUND}.{action}.{name}", value)
        plan.at += 1
        if plan.at < len(plan.actions):
            self._submit_action(plan, msgspec.json.decode(closed.result))
        else:
            self._end(plan, ok=True)

    def _end(self, plan: GoalPlan, *, ok: bool) -> None:
        table = self._table
        duration_s = (table.now_us - plan.begun_us) / 1e6
        self._component_set.optimizer.tell(plan.actions, ok=ok, duration_s=duration_s)
        self._plans.pop(plan.goal, None)
        table.commit.facts.append((_PLAN, plan.goal, None))
        for goal in self._component_set.goals.open():
            if goal.id == plan.goal:
                self._due[goal.id] = max(table.now_us + 1, plan.begun_us + int(goal.interval_s * 1e6))

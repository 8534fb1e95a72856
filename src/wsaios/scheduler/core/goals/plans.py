"""Plans: the cycles in progress. A plan runs its actions in sequence, or one workflow."""

import weakref
from collections.abc import Callable, Sequence
from functools import partial
from itertools import pairwise
from typing import Any, Final

import msgspec

from wsaios.definitions.triggers.targets import check_run
from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.feedback import CYCLE_IDS, CycleRef
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.components import States
from wsaios.kernel.ports.events import Act, Closed, Scope, Submit
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import NewTask, Outcome
from wsaios.kernel.workflows.run import NewRun, Run, RunState
from wsaios.scheduler.core.goals.arguments import MISSING, Binder, takes
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Admission
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.triggers.plans import PlanCache
from wsaios.scheduler.core.workflows.runs import Runs

_PLAN: Final = "plan"
_MAX_ERROR_CHARS: Final = 500
_MAX_NAMING_STEPS: Final = 100
_ENDED_UNOBSERVED: Final = "its work ended while no scheduler pursued goals"


class GoalPlan(msgspec.Struct):
    """The progress of one strategy for a goal.

    Attributes:
        at: The index of the current action.
        task: The id of the task that the plan waits for, or 0.
        bound: The arguments of that task that are not parameters.
        run: The id of the workflow run that the plan waits for, or 0.
        own: Whether the goal has its own strategies. If so, arguments are not remembered from one cycle to the next.
        ended_us: When its work ended, or 0. After that it may still wait for the metric.
        inputs: The variables `result` and `results`, if the metric reads them.
    """

    goal: str
    tenant: str
    priority: int
    actions: list[str]
    begun_us: int
    at: int = 0
    task: int = 0
    bound: dict[str, Any] = {}
    cycle: Cycle = msgspec.field(default_factory=Cycle)
    run: int = 0
    own: bool = False
    ended_us: int = 0
    inputs: dict[str, Any] = {}

    @property
    def account(self) -> str:
        """The name of the cycle's account."""
        return f"{self.goal}.{self.cycle.number}"

    @property
    def lineage(self) -> Lineage:
        """The lineage of its tasks or its run."""
        return NO_LINEAGE.below(self.goal, capped=True).below(self.account, capped=False)


def index_record(goal: str, cycle: Cycle, work_id: str) -> RecordChange:
    """Return the record by which feedback for a task or run finds its cycle."""
    return RecordChange(CYCLE_IDS, work_id, msgspec.json.encode(CycleRef(goal, cycle.number)))


class Plans:
    """Runs at most one plan per goal.

    A plan is stored as a fact in the commit that submits its task or run, so a crash neither loses nor repeats it.

    Attributes:
        by_goal: The plan of each goal that has one.
        workflows: The compiled workflows that strategies name.
    """

    def __init__(
        self,
        table: TaskTable,
        admission: Admission,
        control: TaskControl,
        runs: Runs,
        workflows: PlanCache,
        state: States,
        work_ended: Callable[[str], None],
    ) -> None:
        self._table = table
        self._admission = admission
        self._control = control
        self._runs = runs
        self._state = state
        self.workflows = workflows
        self._work_ended = work_ended
        self.by_goal: dict[str, GoalPlan] = {}
        self._by_work_id: dict[int, GoalPlan] = {}
        # The effects of the commit under construction, and how many of their finished tasks and runs were processed.
        self._effects: Callable[[], object] = lambda: None  # weak, since effects hold results
        self._tasks_seen = self._runs_seen = 0

    def recover(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Resume the plans that the previous leader stored."""
        for component, goal, value in facts:
            if component == _PLAN:
                plan = self.by_goal[goal] = msgspec.convert(value, GoalPlan)
                # The ledger's time may have been set back.
                plan.begun_us = min(plan.begun_us, self._table.now_us)
                plan.ended_us = min(plan.ended_us, self._table.now_us)
                plan.cycle.actions = plan.actions
                plan.cycle.begun_us = plan.begun_us
                if plan.task or plan.run:
                    self._by_work_id[plan.task or plan.run] = plan
                if plan.run and not self._runs.is_unfinished(plan.run):
                    self._end(plan, _ENDED_UNOBSERVED)
        # A client that owned the ledger for a moment may have cancelled these tasks.
        if tasks := tuple(sorted(plan.task for plan in self.by_goal.values() if plan.task)):
            self._table.ask(ById(tasks), partial(self._tasks_found, tasks))

    def binder(self, *, own: bool) -> Binder:
        """Return the binder for a goal that has, or does not have, its own strategies."""
        return Binder(None if own else self._state)

    def start(self, plan: GoalPlan) -> None:
        """Submit the first action or the workflow of a new plan."""
        self.by_goal[plan.goal] = plan
        if plan.cycle.workflow:
            self._start_run(plan)
        else:
            self._submit(plan, MISSING)

    def advance(self) -> None:
        """Continue the plans whose task or run has finished since the last call."""
        effects = self._table.effects
        if self._effects() is not effects:
            self._effects = weakref.ref(effects)
            self._tasks_seen = 0
            self._runs_seen = 0
        closed = effects.closed[self._tasks_seen :] if self._by_work_id else ()
        runs = effects.runs[self._runs_seen :] if self._by_work_id else ()
        self._tasks_seen = len(effects.closed)
        self._runs_seen = len(effects.runs)
        for end in closed:
            step = end.outcome.body.step
            # The task of a workflow's step belongs to the plan of its run.
            work_id, *_ = step or (end.outcome.id,)
            plan = self._by_work_id.get(work_id)
            if plan is not None:
                self._add_run_time(plan, end.outcome)
                if step is None:
                    self._task_ended(plan, end)
                else:
                    self._add_step(plan, end.outcome)
                    self.store(plan)
        for run in runs:
            if run.id in self._by_work_id:
                self._run_ended(self._by_work_id[run.id], run)

    def cancel(self, plan: GoalPlan, reason: str) -> None:
        """Cancel the work of a plan, and end the plan as failed."""
        if plan.run:
            self._runs.cancel(plan.run, reason)
        else:
            self._control.act(Act(None, "cancel", Scope("task", plan.task), reason))
        # This also cancels whatever the cycle's tasks have started.
        self._table.lineages.cancelled[plan.account] = plan.begun_us
        plan.cycle.seconds = (self._table.now_us - plan.begun_us) / 1e6
        self._end(plan, reason)

    def remove(self, plan: GoalPlan) -> None:
        """Delete a plan that has ended."""
        del self.by_goal[plan.goal]
        self._table.commit.facts.append((_PLAN, plan.goal, None))

    def note_outage(self, account: str) -> None:
        """Note that a call below the account of a cycle has met an outage."""
        plan = self.by_goal.get(account.partition(".")[0])
        if plan is not None and plan.account == account and not (plan.ended_us or plan.cycle.interruption):
            plan.cycle.interruption = "outage"
            self.store(plan)

    def _add_work(self, plan: GoalPlan, work_id: str) -> None:
        plan.cycle.tasks.append(work_id)
        if plan.cycle.feedback is not None:
            self._table.commit.records.append(index_record(plan.goal, plan.cycle, work_id))

    def _add_step(self, plan: GoalPlan, outcome: Outcome) -> None:
        """Let feedback name a cycle by a step's task, which is the id that its handler knows."""
        if plan.cycle.feedback is not None and len(plan.cycle.steps) < _MAX_NAMING_STEPS:
            task_id = encode(outcome.id)
            plan.cycle.steps.append(task_id)
            self._table.commit.records.append(index_record(plan.goal, plan.cycle, task_id))

    def _add_run_time(self, plan: GoalPlan, outcome: Outcome) -> None:
        """Add a task's run time to its cycle. Time spent in the queue does not count."""
        changes = pairwise(outcome.body.history)
        spans_us = (end_us - start_us for (state, start_us, *_), (_, end_us, *_) in changes if state == State.RUNNING)
        plan.cycle.seconds += sum(spans_us) / 1e6

    def _tasks_found(self, tasks: Sequence[int], answer: QueryResult) -> None:
        """End the recovered plans whose tasks are no longer unfinished."""
        for task_id in sorted(set(tasks) - {task.id for task in answer.tasks}):
            if task_id in self._by_work_id:
                self._end(self._by_work_id[task_id], _ENDED_UNOBSERVED)

    def _start_run(self, plan: GoalPlan) -> None:
        """Start the plan's workflow with its parameters as the input, or end the plan if that is refused."""
        try:
            compiled = self.workflows.choose(plan.cycle.workflow)
            new = NewRun(compiled.plan, msgspec.json.encode(plan.cycle.params).decode(), plan.tenant, plan.priority)
            new.lineage = plan.lineage
            plan.run = self._runs.begin(check_run(new), f"goal {plan.goal} {plan.cycle.number}", compiled)
        except WsaiosError as error:
            self._end(plan, str(error))
            return
        self._add_work(plan, encode(plan.run, "run"))
        self._by_work_id[plan.run] = plan
        self.store(plan)

    def _submit(self, plan: GoalPlan, previous_result: object) -> None:
        """Submit the plan's current action. The first one has the `previous_result` MISSING."""
        action = plan.actions[plan.at]
        params = plan.cycle.params
        spec = self._table.executor.handlers.get(action)
        bound = {} if spec is None else self.binder(own=plan.own).bind(spec, params, previous_result)
        if missing := [name for name, value in bound.items() if value is MISSING]:
            self._end(plan, f"{action} has no value for {', '.join(missing)}")
            return
        arguments = {name: value for name, value in params.items() if spec is not None and takes(spec, name)} | bound
        new = NewTask(action, msgspec.json.encode(arguments), tenant=plan.tenant, priority=plan.priority)
        new.lineage = plan.lineage
        self._admission.submit(Submit(None, [new]))
        plan.task = new.id
        plan.bound = bound
        self._add_work(plan, encode(new.id))
        self._by_work_id[new.id] = plan
        self.store(plan)

    def _task_ended(self, plan: GoalPlan, closed: Closed) -> None:
        """Submit a plan's next action, or end the plan if this one was the last or has not succeeded."""
        outcome = closed.outcome
        action = plan.actions[plan.at]
        if outcome.state != State.SUCCEEDED:
            why = outcome.failure or outcome.body.reason
            self._end(plan, f"{action} {State(outcome.state).word}" + (f": {why}" if why else ""))
            return
        # The action has succeeded, so an outage that it met on the way has not spoiled the cycle.
        plan.cycle.interruption = None
        self.binder(own=plan.own).remember(action, plan.bound)
        plan.at += 1
        has_next_action = plan.at < len(plan.actions)
        result = msgspec.json.decode(closed.result or b"null") if has_next_action or plan.inputs else None
        _keep_result(plan, action, result)
        if has_next_action:
            del self._by_work_id[plan.task]
            self._submit(plan, result)
        else:
            self._end(plan, "")

    def _run_ended(self, plan: GoalPlan, run: Run) -> None:
        if run.state == RunState.SUCCEEDED:
            plan.cycle.interruption = None
            _keep_result(plan, run.name, msgspec.json.decode(run.output or "null"))
            self._end(plan, "")
        else:
            self._end(plan, f"{run.name} {RunState(run.state).word}" + (f": {run.failure}" if run.failure else ""))

    def _end(self, plan: GoalPlan, error: str) -> None:
        self._by_work_id.pop(plan.task or plan.run, None)
        plan.task = plan.run = 0
        plan.bound = {}
        plan.ended_us = self._table.now_us
        plan.cycle.error = error[:_MAX_ERROR_CHARS]
        self.store(plan)
        self._work_ended(plan.goal)

    def store(self, plan: GoalPlan) -> None:
        """Add a plan to the commit."""
        self._table.commit.facts.append((_PLAN, plan.goal, msgspec.to_builtins(plan)))


def _keep_result(plan: GoalPlan, name: str, result: object) -> None:
    """Keep the result of an action or a workflow, if the goal's metric reads it."""
    if "result" in plan.inputs:
        plan.inputs["result"] = result
    if "results" in plan.inputs:
        plan.inputs["results"][name] = result

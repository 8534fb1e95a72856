"""Find the succeeded steps that a retry runs again, also in the child runs that it replaces with new ones."""

from contextlib import suppress

import msgspec

from wsaios.definitions.workflow.definition import Step, handler_of
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.prepared import reads
from wsaios.definitions.workflow.template import expressions_in, prepared
from wsaios.kernel.errors import UnknownWorkflow
from wsaios.kernel.tasks.task import MODEL
from wsaios.kernel.workflows.run import EARLIER_CHILDREN, NewRun, StepRow, StepState
from wsaios.scheduler.core.workflows.recovery import UNSUCCESSFUL, state_of
from wsaios.scheduler.core.workflows.retries import rows_to_keep
from wsaios.scheduler.expressions.outline import Outline, Outlines
from wsaios.scheduler.service.workflows.stored_runs import StoredRuns
from wsaios.scheduler.service.workflows.versions import VersionService


class RetriedRun:
    """Compares the `rows` of a run with those that are `kept` when it continues on the `new` plan.

    Attributes:
        repeated: The ids of the steps that lose a result, unless the new plan no longer has them.
        went_on: The ids of the steps that succeeded after a failure, and may have undone a step that is kept.
        first_undone: The ids of the earliest of those kept steps.
    """

    def __init__(self, old: WorkflowPlan, rows: list[StepRow], new: WorkflowPlan, kept: list[StepRow]) -> None:
        self.old = old
        self.rows = rows
        self.new = new
        self.kept = kept
        staying = _states(new, kept)
        lost = {key: state for key, state in _states(old, rows).items() if key not in staying}
        succeeded = {step_id for (step_id, _), state in lost.items() if state == StepState.SUCCEEDED}
        self.repeated = succeeded & new.index.keys()
        self._rerun = {step_id for step_id, _ in lost}
        failed = {old.index[step_id] for (step_id, _), state in lost.items() if state in UNSUCCESSFUL}
        kept_ids = {step_id for (step_id, _), state in staying.items() if state == StepState.SUCCEEDED}
        after_failure = _with_effects(old, succeeded) & old.descendants(failed)
        undone = _with_effects(old, kept_ids) & old.ancestors(after_failure)
        after_undone = old.descendants(undone)
        self.went_on = {old.steps[number].id for number in after_failure & after_undone}
        self.first_undone = {old.steps[number].id for number in undone - after_undone}

    def changing_arguments(self, old: Step, new: Step) -> set[str]:
        """Return the arguments of a step that were edited, or are computed from a step that runs again."""
        changing = {name for name in old.args | new.args if old.args.get(name) != new.args.get(name)}
        list_reads = reads([Outline(new.foreach)] if new.foreach else [])
        list_may_change = old.foreach != new.foreach or bool(list_reads & self._rerun)
        for name, value in new.args.items():
            expressions = list(expressions_in(prepared(value, Outline)))
            variables = {reference.path[0] for expression in expressions for reference in expression.references}
            if reads(expressions) & self._rerun or (list_may_change and "item" in variables):
                changing.add(name)
        return changing


class NewChildren:
    """Predicts what a new child run can't take over from an unsuccessful one, because its version or input differs."""

    def __init__(self, stored: StoredRuns, versions: VersionService) -> None:
        self._stored = stored
        self._versions = versions
        self._plans: dict[tuple[str, int | None], list[WorkflowPlan]] = {}

    async def repeated(self, parent: RetriedRun, step: Step, child: NewRun, rows: list[StepRow]) -> set[str]:
        """Return the succeeded steps that may run again when the `child` of a parent's `step` is replaced."""
        if step.id not in parent.new.index:
            return set()
        new_step = parent.new.steps[parent.new.index[step.id]]
        if new_step.workflow != step.workflow:
            return RetriedRun(child.plan, rows, child.plan, []).repeated
        arguments = parent.changing_arguments(step, new_step)
        repeated: set[str] = set()
        for plan in await self._possible_plans(child.plan, new_step.version):
            after = NewRun(plan, _next_input(child, plan, new_step, arguments))
            kept = rows_to_keep(child, rows, after, Outlines(), tolerated=False)
            repeated |= RetriedRun(child.plan, rows, plan, kept).repeated
        return repeated

    async def _possible_plans(self, old: WorkflowPlan, pinned: int | None) -> list[WorkflowPlan]:
        """Return the `pinned` version of a workflow, or else all versions that get new runs."""
        key = (old.name, pinned)
        if key not in self._plans:
            self._plans[key] = [old]
            with suppress(UnknownWorkflow):
                known = await self._versions.published(old.name)
                versions = map(known.numbered, known.route if pinned is None else [pinned])
                self._plans[key] = [await self._stored.plan(version.version) for version in versions if version]
        return self._plans[key]


def has_effects(step: Step) -> bool:
    """Return whether a step does more than wait or call a model."""
    handler = handler_of(step)
    return bool(step.then or (handler and not handler.startswith(MODEL)))


def _with_effects(plan: WorkflowPlan, step_ids: set[str]) -> set[int]:
    return {number for number, step in enumerate(plan.steps) if step.id in step_ids and has_effects(step)}


def _next_input(child: NewRun, plan: WorkflowPlan, step: Step, changing: set[str]) -> str:
    """Return the input of the next child. The `changing` values aren't known yet, so they are only made to differ."""
    old_values = msgspec.json.decode(child.input)
    defaults = {name: schema.get("default") for name, schema in plan.definition.input.items() if name not in step.args}
    placeholders = {name: [old_values.get(name)] for name in changing}
    return msgspec.json.encode(old_values | placeholders | defaults).decode()


def _states(plan: WorkflowPlan, rows: list[StepRow]) -> dict[tuple[str, int], StepState]:
    """Return the state of each row by its step's id and its item, apart from the rows that will be replayed."""
    of_steps = (row for row in rows if row.number < EARLIER_CHILDREN and not row.awaits_replay)
    return {(plan.steps[row.number].id, row.item): state_of(row) for row in of_steps}

"""Why the steps of a run have failed, for ``steps.ID.error`` and ``on_failure: fail_at_end``."""

from collections.abc import Iterable

import msgspec

from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.tasks.task import Failure, Outcome
from wsaios.kernel.workflows.run import WHOLE, StepState


class StepError(msgspec.Struct):
    """The error of a step or an item.

    After a restart, the text must first be read from a task's outcome. Until then, `unread_task` has that task's id.
    """

    state: StepState
    item: int
    text: str
    unread_task: int = 0


class StepErrors:
    """Holds one error for each step that has failed or was cancelled, by its number.

    A `foreach` step gets the error of the failed item with the lowest index. If none failed, it gets that of the first
    cancelled item. So the error does not depend on the order in which the items ended, and is the same after a crash.
    """

    def __init__(self) -> None:
        self.by_step: dict[int, StepError] = {}

    def add(self, step_index: int, error: StepError) -> None:
        """Record the error of a step or of one of its items."""
        known = self.by_step.get(step_index)
        if known is None or (error.state, error.item) < (known.state, known.item):
            self.by_step[step_index] = error

    def unread_tasks(self) -> tuple[int, ...]:
        """Return the tasks whose error texts haven't been read from the ledger yet."""
        return tuple(sorted(error.unread_task for error in self.by_step.values() if error.unread_task))

    def read(self, outcomes: Iterable[Outcome]) -> None:
        """Fill in the texts of restored errors from their tasks' outcomes."""
        causes = {outcome.id: cause_of(outcome) for outcome in outcomes}
        for error in self.by_step.values():
            if error.unread_task:
                error.text = causes.get(error.unread_task, "")
                error.unread_task = 0

    def failure_of_run(self, plan: WorkflowPlan, stopped_by: Failure | None) -> Failure | None:
        """Return the failure with which a run ends. If a failure stopped the run early, pass it as `stopped_by`."""
        for step_index in filter(self.by_step.__contains__, plan.order):
            step = plan.steps[step_index]
            error = self.by_step[step_index]
            if step.on_failure != "fail_at_end":
                continue
            failure = step_failure(step.id, error.state, error.text)
            if stopped_by is None:
                return failure
            # A clean-up that fails too must not hide the cause. A step that the other failure cancelled is no cause.
            if error.state == StepState.FAILED:
                return Failure(failure.kind, f"{failure.message}; {stopped_by.message}")
        return stopped_by


def cause_of(outcome: Outcome) -> str:
    """Say why the task of a step or an item did not succeed."""
    _, _, item = outcome.body.step or (0, 0, WHOLE)
    cause = str(outcome.failure or outcome.body.reason or "")
    return cause if item == WHOLE else f"item {item}: {cause}"


def step_failure(step_id: str, state: StepState, cause: str) -> Failure:
    """Return the failure of a run whose step has failed or was cancelled."""
    summary = f"step {step_id!r} {state.word}"
    return Failure("StepFailed", f"{summary}: {cause}" if cause else summary)

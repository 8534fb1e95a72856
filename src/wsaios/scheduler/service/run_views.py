"""Views of workflow runs and their steps, built from ledger rows."""

from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.definitions.workflow.definition import Step, work_of
from wsaios.kernel.accounts import Statement, Terms
from wsaios.kernel.ids import encode
from wsaios.kernel.run import WHOLE, Run, RunState, StepRow, StepState
from wsaios.kernel.states import State
from wsaios.kernel.task import Failure, Outcome, Task
from wsaios.kernel.usage import Cap
from wsaios.kernel.views import RunView, StepView, moment
from wsaios.scheduler.core.workflows.recovery import UNSUCCESSFUL, state_of

_ENDED: Final = int(StepState.SUCCEEDED)


def run_view(run: Run, account: Statement) -> RunView:
    """Build the public view of a run."""
    terms = account.terms or Terms()
    # If the cap was raised while no scheduler ran, the stop is still stored.
    cap = Cap.of(None, terms.max_cost) if terms.stopped_by == encode(run.id, "run") else None
    has_room = cap is not None and not cap.reached(account.below)
    # The account is read after the run, so it may hold a stop that the run's state does not show yet.
    is_stopped = run.state != RunState.RUNNING and not has_room
    return RunView(
        id=encode(run.id, "run"),
        workflow=run.name,
        version=run.version,
        state=RunState(run.state).word,
        tenant=run.tenant,
        priority=run.priority,
        created_at=moment(run.created_us),
        ended_at=moment(run.ended_us) if run.ended_us else None,
        tries=run.tries,
        input=msgspec.json.decode(run.input),
        failure=run.failure,
        has_output=run.output is not None,
        usage=account.below.view() if account.below.calls else None,
        max_cost=terms.max_cost,
        stopped=(terms.stop or None) if is_stopped else None,
        stopped_by=(terms.stopped_by or None) if is_stopped else None,
        parent=terms.lineage.parent,
    )


def step_view(step: Step, rows: list[StepRow], tasks: Mapping[int, Task | Outcome], *, over: bool) -> StepView:
    """Build the view of one step from its rows and their tasks; `over` says that the run has finished."""
    head = next((row for row in rows if row.item == WHOLE), None)
    does = f"http {step.http.url}" if step.http is not None else work_of(step)
    does = " → ".join((does, *step.then)) if does else does
    does = does or (f"waits for {step.wait_for.event}" if step.wait_for is not None else "")
    plain = StepView(step.id, "pending", does, step.depends_on)
    if head is None:
        return plain
    items = [row for row in rows if row.item != WHOLE]
    spans = [_span(tasks[row.task]) for row in rows if row.task in tasks]
    began = min((first for first, _, _ in spans if first), default=None)
    ends = [last for _, last, _ in spans]
    state = state_of(head)
    failure = head.failure
    count = None
    if head.state == StepState.LIST:
        count = len(msgspec.json.decode(head.data or "{}")["items"])
        done = [state_of(row) for row in items if state_of(row) >= _ENDED]
        bad = sum(each in UNSUCCESSFUL for each in done)
        if len(done) == count:
            state = StepState.FAILED if bad else StepState.SUCCEEDED
        ended = max((last for last in ends if last), default=None) if state >= _ENDED else None
        failure = next((found for row in items if (found := _failure(row, tasks)) is not None), None)
        word = "running" if state < _ENDED else state.word
        if over and state < _ENDED:
            word = (StepState.FAILED if StepState.FAILED in done else StepState.CANCELLED).word
        return msgspec.structs.replace(
            plain,
            state=word,
            began_at=_moment(began),
            ended_at=_moment(ended),
            items=count,
            done=len(done),
            failed=bad,
            failure=failure,
        )
    task = tasks.get(head.task)
    ended = ends[0] if ends else head.at_us if state >= _ENDED else None
    word = State(task.state).word if task is not None and state < _ENDED else state.word
    return msgspec.structs.replace(
        plain,
        state="pending" if state == StepState.TOLD else word,
        task=encode(head.task) if head.task else None,
        began_at=_moment(began),
        ended_at=_moment(ended),
        attempts=task.body.attempts if task is not None else 0,
        failure=_failure(head, tasks),
    )


def with_wait_start(step: Step, view: StepView, before: Mapping[str, StepView], run: Run) -> StepView:
    """Add the start time to the view of a step that only waits for an event.

    No row keeps that time once the step has finished, so it is derived from the end of its dependencies.
    """
    if step.wait_for is None or view.task or view.items is not None or view.state in {"pending", "skipped"}:
        return view
    ends = [ended for each in step.depends_on if (ended := before[each].ended_at) is not None]
    return msgspec.structs.replace(view, began_at=max(ends, default=moment(run.created_us)))


def with_event(step: Step, view: StepView, kept: Counter[tuple[str, str]]) -> StepView:
    """Add the awaited event, and the number of buffered ones, to the view of a pending or waiting step.

    `kept` counts the buffered events by (step, "") if they address a step, and otherwise by ("", event name).
    """
    if step.wait_for is None or view.state not in {"pending", "waiting"}:
        return view
    event = step.wait_for.event
    return msgspec.structs.replace(view, event=event, kept=kept["", event] + kept[step.id, ""])


def _failure(row: StepRow, tasks: Mapping[int, Task | Outcome]) -> Failure | None:
    task = tasks.get(row.task)
    return task.failure if isinstance(task, Outcome) else row.failure


def _span(task: Task | Outcome) -> tuple[int | None, int | None, int]:
    """Return a task's start time, end time and number of attempts."""
    began = next((at_us for state, at_us, _, _ in task.body.history if state == State.RUNNING), None)
    return began, task.ended_us if isinstance(task, Outcome) else None, task.body.attempts


def _moment(at_us: int | None) -> Any:
    return None if at_us is None else moment(at_us)

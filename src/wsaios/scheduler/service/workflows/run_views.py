"""Views of workflow runs and their steps, built from ledger rows.

A step that has begun has a *head* row, whose item is `WHOLE`. A `foreach` step's head has the state `LIST`, and the
step also has one row for each item.
"""

import heapq
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final

import msgspec

from wsaios.definitions.workflow.definition import Step, work_of
from wsaios.kernel.costs.accounts import Statement, Terms
from wsaios.kernel.costs.usage import Cap
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import RunView, StepItem, StepView, moment
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Failure, Outcome, Task
from wsaios.kernel.workflows.run import WHOLE, Run, RunState, StepRow, StepState
from wsaios.scheduler.core.workflows.recovery import state_of

_FIRST_END_STATE: Final = int(StepState.SUCCEEDED)
SAMPLED_TASKS: Final = 32
_NAMED_TASKS: Final = 5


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
        out=None if terms.command is None else terms.command.out or None,
        sources={} if terms.command is None else terms.command.sources,
        input_digest=None if terms.command is None else terms.command.input_digest,
    )


def sample_tasks(rows: list[StepRow]) -> list[int]:
    """Return the few tasks that show when a running `foreach` step began, and why its first item failed."""
    earliest = heapq.nsmallest(SAMPLED_TASKS, (row.task for row in rows if row.task))
    return [*earliest, *islice(_failed_tasks(rows), 1)]


def _failed_tasks(rows: list[StepRow]) -> Iterator[int]:
    return (row.task for row in rows if row.task and state_of(row) == StepState.FAILED)


def count_truncated(rows: list[StepRow], tasks: Mapping[int, Task | Outcome]) -> int:
    """Return how many of a step's results may be incomplete."""
    spends = (tasks[row.task].body.spend for row in rows if row.ended == State.SUCCEEDED and row.task in tasks)
    return sum(spend is not None and spend.truncated > 0 for spend in spends)


def step_view(step: Step, rows: list[StepRow], tasks: Mapping[int, Task | Outcome], *, over: bool) -> StepView:
    """Build the view of one step from its rows and their tasks; `over` says that the run has finished."""
    pending = StepView(step.id, "pending", _description(step), step.depends_on)
    head = next((row for row in rows if row.item == WHOLE), None)
    if head is None:
        return pending
    spans = [_start_and_end(tasks[row.task]) for row in rows if row.task in tasks]
    began_us = min((start_us for start_us, _ in spans if start_us), default=None)
    ends_us = [end_us for _, end_us in spans]
    begun = msgspec.structs.replace(pending, began_at=_moment(began_us))
    if head.state == StepState.LIST:
        items = [row for row in rows if row.item != WHOLE]
        return _with_items(begun, head, items, tasks, ends_us, over=over)
    return _with_task(begun, head, tasks, ends_us)


def item_view(row: StepRow, tasks: Mapping[int, Task | Outcome]) -> StepItem:
    """Build the view of one item of a `foreach` step."""
    failure = _failure(row, tasks)
    task = encode(row.task) if row.task else None
    return StepItem(row.item, _state_word(row, tasks), task, None if failure is None else str(failure))


def _state_word(row: StepRow, tasks: Mapping[int, Task | Outcome]) -> str:
    state = state_of(row)
    if state == StepState.EVENT_RECEIVED:
        return "pending"
    if row.task in tasks and state < _FIRST_END_STATE:
        return State(tasks[row.task].state).word
    return state.word


def _description(step: Step) -> str:
    """Say in a few words what a step does."""
    work = f"http {step.http.url}" if step.http is not None else work_of(step)
    if work:
        return " → ".join((work, *step.then))
    return "" if step.wait_for is None else f"waits for {step.wait_for.event}"


def _with_items(
    view: StepView,
    head: StepRow,
    items: list[StepRow],
    tasks: Mapping[int, Task | Outcome],
    ends_us: list[int | None],
    *,
    over: bool,
) -> StepView:
    """Complete the view of a step that runs once for each item of a list."""
    count = len(msgspec.json.decode(head.data or "{}")["items"])
    end_states = [state for state in map(state_of, items) if state >= _FIRST_END_STATE]
    failed = end_states.count(StepState.FAILED)
    cancelled = end_states.count(StepState.CANCELLED)
    state = state_of(head)
    if len(end_states) == count:
        state = StepState.FAILED if failed or cancelled else StepState.SUCCEEDED
    ended_us = None
    if state >= _FIRST_END_STATE:
        word = state.word
        ended_us = max(filter(None, ends_us), default=None)
    elif over:
        # The run has finished, so the remaining items will never run.
        word = (StepState.FAILED if StepState.FAILED in end_states else StepState.CANCELLED).word
    else:
        word = "running"
    unfinished_tasks = (encode(row.task) for row in items if row.task and not row.ended)
    failures = (_failure(row, tasks) for row in items)
    return msgspec.structs.replace(
        view,
        state=word,
        ended_at=_moment(ended_us),
        items=count,
        done=len(end_states),
        failed=failed,
        cancelled=cancelled,
        unfinished_tasks=tuple(islice(unfinished_tasks, _NAMED_TASKS)),
        failed_task=next(map(encode, _failed_tasks(items)), None) if failed else None,
        failure=next((failure for failure in failures if failure is not None), None),
    )


def _with_task(
    view: StepView, head: StepRow, tasks: Mapping[int, Task | Outcome], ends_us: list[int | None]
) -> StepView:
    """Complete the view of a step that has at most one task."""
    state = state_of(head)
    task = tasks.get(head.task)
    ended_us = None
    if ends_us:
        ended_us = ends_us[0]
    elif state >= _FIRST_END_STATE:
        ended_us = head.at_us
    return msgspec.structs.replace(
        view,
        state=_state_word(head, tasks),
        task=encode(head.task) if head.task else None,
        ended_at=_moment(ended_us),
        attempts=task.body.attempts if task is not None else 0,
        failure=_failure(head, tasks),
    )


def with_wait_start(step: Step, view: StepView, before: Mapping[str, StepView], run: Run) -> StepView:
    """Add the start time to the view of a step that only waits for an event.

    No row keeps that time once the step has finished, so it is derived from the end of its dependencies.
    """
    if step.wait_for is None or view.task or view.items is not None or view.state in {"pending", "skipped"}:
        return view
    ends = [ended for dependency in step.depends_on if (ended := before[dependency].ended_at) is not None]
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


def _start_and_end(task: Task | Outcome) -> tuple[int | None, int | None]:
    """Return a task's start time and end time."""
    began = next((at_us for state, at_us, _, _ in task.body.history if state == State.RUNNING), None)
    return began, task.ended_us if isinstance(task, Outcome) else None


def _moment(at_us: int | None) -> Any:
    return None if at_us is None else moment(at_us)

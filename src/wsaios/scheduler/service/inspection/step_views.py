"""The view of a durable function's step."""

import msgspec

from wsaios.kernel.costs.usage import NOTHING
from wsaios.kernel.functions.durable import StepRecord, TaskStep
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import moment, moment_or_none
from wsaios.kernel.states import State
from wsaios.scheduler.service.inspection.inspect import Inspector


async def step_view(step: StepRecord, inspector: Inspector, *, ended: bool) -> TaskStep:
    """Return a step with the usage of all the work that its child started. `ended` says that its task has ended."""
    if step.kind == "undo":
        return await _undo_view(step, inspector)
    child = encode(step.child, "task" if step.kind == "call" else "batch") if step.child else None
    spend = step.spend
    if child and step.started_work:
        below = (await inspector.accounts.statement(child)).below
        spend = spend if below == NOTHING else (spend or NOTHING) + below
    return TaskStep(
        name=step.name,
        kind=step.kind,
        state="cancelled" if ended and step.state == "waiting" else step.state,
        started_at=moment(step.started_us),
        ended_at=moment_or_none(step.ended_us or None),
        result=msgspec.json.decode(step.result or b"null"),
        error=None if step.error is None else ": ".join(filter(None, (step.error.kind, step.error.message))),
        child=child,
        usage=None if spend is None else spend.view(),
        due_at=moment_or_none(step.wake_us),
        show=msgspec.json.decode(step.show or b"null"),
        sent_by=step.sender or None,
    )


async def _undo_view(undo: StepRecord, inspector: Inspector) -> TaskStep:
    """Return an undo as ``open`` or ``closed`` or, once it has been submitted, in the state of its task."""
    started_at = moment(undo.started_us)
    if not undo.child:
        state = "open" if undo.state == "waiting" else "closed"
        return TaskStep(undo.name, undo.kind, state, started_at, moment_or_none(undo.ended_us or None))
    task = await inspector.view(undo.child)
    outcome = task.outcome
    spend = task.row.body.reported_spend()
    return TaskStep(
        name=undo.name,
        kind=undo.kind,
        state="waiting" if outcome is None else State(outcome.state).word,
        started_at=started_at,
        ended_at=None if outcome is None else moment(outcome.ended_us),
        error=None if outcome is None or outcome.failure is None else str(outcome.failure),
        child=encode(undo.child),
        usage=None if spend is None else spend.view(),
    )

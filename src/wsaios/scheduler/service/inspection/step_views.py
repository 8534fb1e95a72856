"""The view of a durable function's step."""

import msgspec

from wsaios.kernel.costs.usage import NOTHING
from wsaios.kernel.functions.durable import StepRecord, TaskStep
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import moment, moment_or_none
from wsaios.scheduler.service.accounts import AccountReader


async def step_view(step: StepRecord, accounts: AccountReader, *, ended: bool) -> TaskStep:
    """Return a step with the usage of all the work that its child started. `ended` says that its task has ended."""
    child = encode(step.child, "task" if step.kind == "call" else "batch") if step.child else None
    spend = step.spend
    if child and step.started_work:
        below = (await accounts.statement(child)).below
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

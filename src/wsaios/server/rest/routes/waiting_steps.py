"""The workflow steps that wait for an event, across runs."""

from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import UnknownRun
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import RunView
from wsaios.scheduler import requests
from wsaios.server.access.identity import Role
from wsaios.server.rest.parameters import PAGE_SIZE, Cursor, Filter, Page, PageSize, mentions, number_in
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("workflows")
_MAX_RUNS: Final = 500
Waits = dict[str, dict[str, Any]]
"""The `wait_for` of each step of a definition that has one, by the step's id."""


class WaitingStep(msgspec.Struct):
    """A step that waits for an event. `input` is its run's, and `kept` counts the events that `filter` has rejected."""

    run: str
    workflow: str
    tenant: str
    step: str
    event: str
    filter: str
    input: Any
    since: datetime | None
    timeout_at: datetime | None
    kept: int


@routes.add("GET", "/waiting-steps", Role.VIEWER)
async def list_waiting_steps(
    call: Call, *, tenant: Filter = "", search: Filter = "", cursor: Cursor = "", limit: PageSize = PAGE_SIZE
) -> Page[WaitingStep]:
    """List the workflow steps that wait for an event, newest run first.

    A page has all such steps of its runs, and covers at most 500 unfinished runs. It may be empty and have a `next`.
    `search` finds a text in the run's id, its workflow, its input, the step or the event, in any case.
    """
    request = requests.ListRuns(["running", "paused"], number_in("cursor", cursor, "run"), _MAX_RUNS, tenant, "")
    runs = await call.guard.ask(request)
    waiting: list[WaitingStep] = []
    by_version: dict[str, Waits] = {}
    for run in runs:
        if run.version not in by_version:
            definition = await call.guard.definition_or_outline(run.version)
            steps = msgspec.json.decode(definition)["steps"]
            by_version[run.version] = {step["id"]: step["wait_for"] for step in steps if step.get("wait_for")}
        if waits := by_version[run.version]:
            with suppress(UnknownRun):  # it has finished and been pruned since it was listed
                steps_of_run = await _waiting(call, run, waits)
                of_run = (run.id, run.workflow, run.input)
                waiting += (step for step in steps_of_run if mentions(search, of_run, step.step, step.event))
        if len(waiting) >= limit:
            return Page(waiting, run.id)
    return Page(waiting, runs[-1].id if len(runs) == _MAX_RUNS else None)


async def _waiting(call: Call, run: RunView, waits: Waits) -> list[WaitingStep]:
    waiting = []
    for step in await call.guard.ask(requests.RunSteps(decode(run.id, "run"))):
        if step.state == "waiting" and step.id in waits:
            # A retry starts the timeout again, at a time that the step's view does not have.
            since = step.began_at
            timeout_s = None if run.tries else waits[step.id].get("timeout_s")
            waiting.append(
                WaitingStep(
                    run=run.id,
                    workflow=run.workflow,
                    tenant=run.tenant,
                    step=step.id,
                    event=step.event,
                    filter=waits[step.id].get("filter", ""),
                    input=run.input,
                    since=since,
                    timeout_at=None if since is None or timeout_s is None else since + timedelta(seconds=timeout_s),
                    kept=step.kept,
                )
            )
    return waiting

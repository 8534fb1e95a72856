"""Find the events that a workflow run waits for."""

from collections import deque
from contextlib import suppress
from typing import Final

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.errors import InvalidInput, UnknownRun, UnknownTask
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.reports.views import RunView, StepView
from wsaios.scheduler import requests
from wsaios.server.access.guard import Guard

_MAX_LOOKUPS: Final = 20
_MAX_WAITS_OF_A_TASK: Final = 10


async def events_awaited_by(guard: Guard, run: RunView) -> list[str]:
    """Return the events that a run's steps, its child runs and its durable functions wait for, ordered by name.

    A list of runs must stay cheap, so only the first few unfinished tasks and child runs are looked at.
    """
    if run.ended:
        return []
    events: set[str] = set()
    unread = deque([run.id])
    for _ in range(_MAX_LOOKUPS):
        if not unread:
            break
        work = unread.popleft()
        # Work that has been pruned meanwhile, or whose definition cannot be read, must not fail the whole list.
        with suppress(UnknownRun, UnknownTask, InvalidInput):
            if kind_of(work) == "run":
                steps = await guard.ask(requests.RunSteps(decode(work, "run")))
                events.update(step.event for step in steps if step.state == "waiting")
                for step in steps:
                    unread.extend(_unfinished_work(step))
            else:
                waits = await guard.ask(requests.ListWaits(run.tenant, "", _MAX_WAITS_OF_A_TASK, decode(work)))
                events.update(wait.event for wait in waits)
    return sorted(events)


def _unfinished_work(step: StepView) -> list[str]:
    """Return the ids of a step's unfinished tasks or child runs. A child run has the number of its task."""
    tasks = [step.task] if step.task and step.ended_at is None else list(step.unfinished_tasks)
    return [encode(decode(task), "run") for task in tasks] if step.children else tasks

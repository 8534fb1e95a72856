"""What an unfinished run is waiting for: events, and child runs with their own waits."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import Final

from wsaios.kernel.errors import CallerError
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.reports.views import RunView, StepView
from wsaios.registry.working_dir import ledger_flag
from wsaios.scheduler.requests import ListWaits
from wsaios.sdk.client.client import Client
from wsaios.system import shell

_MAX_LINES: Final = 20


def wait_lines(client: Client, view: RunView, steps: Sequence[StepView], ledger: str | None) -> list[str]:
    """Return a line for each of the run's first waits, with the command that sends its event."""
    if view.ended:
        return []
    at = ledger_flag(ledger)
    lines = list(islice(_waits(client, view.id, steps, "", at), _MAX_LINES))
    if lines and view.failure is not None:
        cancel = f"wsaios workflow cancel {view.id}{at}"
        lines.append(f"a step has failed, so the run fails once these have ended; to end it now: {cancel}")
    return lines


def _waits(client: Client, run_id: str, steps: Sequence[StepView], prefix: str, at: str) -> Iterator[str]:
    for step in (step for step in steps if step.ended_at is None):
        path = prefix + step.id
        if step.state == "waiting":
            send = f"wsaios workflow signal {run_id} {shell.quote(step.event)} --step {step.id}{at}"
            yield f"{path} waits for the event {step.event!r}; to send it: {send}"
        if step.began_at is not None:
            for task_id in (step.task,) if step.task else step.unfinished_tasks:
                with suppress(CallerError):  # it has ended and has been pruned meanwhile
                    yield from _waits_of_task(client, step, task_id, path, at)


def _waits_of_task(client: Client, step: StepView, task_id: str, path: str, at: str) -> Iterator[str]:
    # A child run has the number of its step's task.
    child = encode(decode(task_id), "run")
    if child in step.children and not client.run_status(child).ended:
        yield f"{path} waits for its child {child}"
        yield from _waits(client, child, client.run_steps(child), f"{path}/", at)
        return
    for wait in client._send(ListWaits("", "", _MAX_LINES, decode(task_id))):  # noqa: SLF001  # it has no method
        send = f"wsaios task signal {task_id} {shell.quote(wait.event)}{at}"
        yield f"{path} waits for the event {wait.event!r}; to send it: {send}"

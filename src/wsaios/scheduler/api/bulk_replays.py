"""Replay a batch, a lane or everything, and say which tasks that has skipped."""

from collections.abc import Awaitable, Callable, Iterator
from typing import Any

from wsaios.kernel.message import option
from wsaios.kernel.ports.events import OnlyState, Replayed, Scope
from wsaios.kernel.reports.views import amount
from wsaios.kernel.retry_choice import PASS_KEEP_STEPS, with_answers
from wsaios.scheduler.requests import ActOn


async def replay_many(
    send: Callable[[ActOn], Awaitable[Any]],
    scope: Scope,
    reason: str = "",
    only: OnlyState | None = None,
    *,
    keep_steps: bool = False,
) -> Replayed:
    """Replay the tasks of a scope, or `only` those in one state."""
    replayed: Replayed = await send(ActOn("replay", scope, reason, keep_steps=keep_steps, only=only, counts_lost=True))
    return replayed


def skipped_notes(replayed: Replayed) -> Iterator[str]:
    """Yield a note for each kind of task that a replay has skipped."""
    if replayed.skipped_lost:
        tasks = amount(replayed.skipped_lost, "task")
        yield f"skipped {tasks} with at_most_once work that was lost, and may have run; replay each by id"
    if replayed.skipped_went_on:
        yield went_on_note(replayed.skipped_went_on)


def went_on_note(count: int) -> str:
    """Say that a replay has skipped so many functions that went on after their failure, and how to replay them."""
    cause = f"skipped {amount(count, 'task')} that went on to further steps after the failure, such as a refund"
    return with_answers(cause, carry_on=PASS_KEEP_STEPS, start_over="replay each by id with " + option("from_step"))

"""Replay a batch, a lane or everything, and say how many lost tasks that has skipped."""

from collections.abc import Awaitable, Callable
from typing import Any

from wsaios.kernel.ports.events import OnlyState, Replayed, Scope
from wsaios.kernel.reports.views import amount
from wsaios.scheduler.requests import ActOn


async def replay_many(
    send: Callable[[ActOn], Awaitable[Any]], scope: Scope, reason: str = "", only: OnlyState | None = None
) -> Replayed:
    """Replay the tasks of a scope, or `only` those in one state."""
    replayed: Replayed = await send(ActOn("replay", scope, reason, only=only, counts_lost=True))
    return replayed


def lost_note(count: int) -> str:
    """Say that a replay has skipped so many lost tasks."""
    return f"skipped {amount(count, 'task')} with at_most_once work that was lost, and may have run; replay each by id"

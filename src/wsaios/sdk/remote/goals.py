"""The goals of a ledger, as a client reaches them."""

from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Any

from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import UnknownGoal
from wsaios.kernel.goals.goal import GoalView
from wsaios.kernel.task import DEFAULT_TENANT
from wsaios.scheduler.api import requests
from wsaios.sdk.remote.blocking import Blocking, blocking


class RemoteGoals:
    """The methods of `GoalQueue` that work from another process. A change is durable when its call returns."""

    def __init__(self, send: Callable[[requests.Request[Any]], Awaitable[Any]]) -> None:
        self._send = send

    async def add(
        self,
        /,
        desc: str,
        priority: int | None = None,
        *,
        cadence_s: float | None = None,
        tenant: str = DEFAULT_TENANT,
        **options: Any,
    ) -> str:
        """Add or update a goal and return its id; see `GoalQueue.add`."""
        plain = {
            name: checked(value.isoformat() if isinstance(value, datetime) else value, f"goal {name}")
            for name, value in options.items()
        }
        return str((await self._send(requests.AddGoal(desc, priority, cadence_s, tenant, plain)))["id"])

    async def get(self, goal: str) -> GoalView:
        """Return a goal as a dict; see `GoalQueue.get`."""
        if not goal:
            raise UnknownGoal(goal)
        views: list[GoalView] = await self._send(requests.ListGoals(goal))
        return views[0]

    async def all(self) -> list[GoalView]:
        """Return every goal in queue order, with the finished ones last."""
        return list(await self._send(requests.ListGoals()))

    async def pause(self, goal: str) -> None:
        """Start no more cycles for a goal until `resume`."""
        await self._send(requests.GoalAct("pause", goal))

    async def resume(self, goal: str) -> None:
        """End the pause of a goal."""
        await self._send(requests.GoalAct("resume", goal))

    async def finish(self, goal: str) -> None:
        """Abandon a goal."""
        await self._send(requests.GoalAct("finish", goal))


class BlockingGoals(Blocking[RemoteGoals]):
    """`RemoteGoals` whose methods block instead of being awaited."""

    add = blocking(RemoteGoals.add)
    get = blocking(RemoteGoals.get)
    all = blocking(RemoteGoals.all)
    pause = blocking(RemoteGoals.pause)
    resume = blocking(RemoteGoals.resume)
    finish = blocking(RemoteGoals.finish)

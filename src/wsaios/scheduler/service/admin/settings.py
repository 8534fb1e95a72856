"""Settings that can be changed while the scheduler runs: the ordering policy and the limits."""

import asyncio
from collections.abc import Iterable

from wsaios.definitions.limits import limits_of
from wsaios.definitions.ordering import ordering_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.ports.events import Barrier, Reorder, SetLimits
from wsaios.kernel.tasks.limit import EACH, Limit, LimitView
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post


class SettingsService:
    """Sends new settings to the core, and returns once they are durable."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    async def order_by(self, policy: str | AnyPolicy | None, *, fair_share: bool | FairShare | None) -> Ordering:
        """Set the ordering policy and fair sharing between tenants, and return the ordering now in effect.

        An argument that is None leaves its setting unchanged.

        Raises:
            InvalidInput: the policy is unknown or has an invalid parameter.
            NotRunning: the scheduler is not running.
        """
        core = await self._core()
        current = core.executor.ordering
        wanted = ordering_of(current, policy, fair_share=fair_share)
        # "No fair share" is stored even if nothing changes, or a service would later apply its default.
        if wanted == current and fair_share is not False:
            return current
        ordering: Ordering = await post(self._loop, lambda token: Reorder(token, wanted))
        return ordering

    async def limit(self, limits: Iterable[Limit]) -> list[LimitView]:
        """Set these limits, and return all limits in effect with their current usage.

        Raises:
            InvalidInput: a limit is invalid or names an unknown lane.
            NotRunning: the scheduler is not running.
        """
        wanted = limits_of(limits)
        core = await self._core()
        lanes = core.executor.lanes
        for limit in wanted:
            kind, _, lane = limit.on.partition(":")
            if lanes and limit.bounds and kind == "lane" and lane not in (*lanes, EACH):
                raise InvalidInput("limit.on", f"there is no lane {lane!r}; known lanes: {', '.join(sorted(lanes))}")
        views: list[LimitView] = await post(self._loop, lambda token: SetLimits(token, wanted))
        return views

    async def _core(self) -> Core:
        while self._loop.rebuilding():
            # The barrier is answered once the new core is running.
            await asyncio.gather(post(self._loop, Barrier), return_exceptions=True)
        core = self._loop.core
        if core is None:
            raise self._loop.not_running()
        return core

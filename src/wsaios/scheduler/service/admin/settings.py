"""Settings that can be changed while the scheduler runs: the ordering policy and the limits."""

import asyncio
from collections.abc import Iterable
from typing import Final

from wsaios.definitions.limits import limits_of
from wsaios.definitions.ordering import ordering_of
from wsaios.kernel.costs.usage import TOKENS
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import AnyPolicy, FairShare, Ordering
from wsaios.kernel.ports.events import Barrier, Reorder, SetLimits
from wsaios.kernel.tasks.limit import EACH, REQUESTS, TASKS, Limit, LimitView
from wsaios.kernel.tasks.task import (
    API_HANDLER,
    CALLBACK_HANDLER,
    COMMAND_HANDLER,
    MODEL,
    WORKFLOW_HANDLER,
    HandlerSpec,
)
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post

_ADDED_ON_FIRST_USE: Final = (API_HANDLER, CALLBACK_HANDLER, COMMAND_HANDLER, WORKFLOW_HANDLER)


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

    async def limit(self, limits: Iterable[Limit], *, declared: bool = False) -> list[LimitView]:
        """Set these limits, and return all limits in effect with their current usage.

        A limit that is `declared` in the configuration may name any handler, as it may when the scheduler starts.

        Raises:
            InvalidInput: a limit is invalid, or could count nothing in this scheduler.
            NotRunning: the scheduler is not running.
        """
        wanted = limits_of(limits)
        if wanted:
            # The core may not yet know a handler that has just been registered.
            await post(self._loop, Barrier)
        core = await self._core()
        for limit in wanted:
            if limit.bounds and not (declared and limit.on.startswith("handler:")):
                _check_subject(limit, core.executor)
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


def _check_subject(limit: Limit, executor: Executor) -> None:
    """Raise `InvalidInput` if a limit is on a lane or handler that is unknown, or in a unit that its model lacks.

    A client that stores a limit while no scheduler runs knows no lanes or handlers, and so accepts any.
    """
    kind, _, name = limit.on.partition(":")
    if kind not in {"lane", "handler"} or name == EACH or not executor.lanes:
        return
    known = executor.lanes if kind == "lane" else executor.handlers
    if name not in known and name not in _ADDED_ON_FIRST_USE:
        raise InvalidInput("limit.on", f"there is no {kind} {name!r}; known {kind}s: {', '.join(sorted(known))}")
    if kind == "handler" and name.startswith(MODEL):
        _check_units(limit, executor.handlers[name])


def _check_units(limit: Limit, model: HandlerSpec) -> None:
    """Raise `InvalidInput` for a unit that a model neither reports nor declares. Other handlers may report any unit."""
    rate_units = {REQUESTS, TOKENS, *(unit for unit, _ in model.options.costs or ())}
    running_units = {TASKS, *(unit for unit, _ in model.options.resources or ())}
    for field, units, counted in (("rates", limit.rates, rate_units), ("running", limit.running, running_units)):
        if uncounted := sorted(units.keys() - counted):
            reason = f"{model.name} counts no {uncounted[0]!r}, only {', '.join(sorted(counted))}"
            raise InvalidInput(f"limit.{field}", f"{reason}; to limit money, use max_cost or a quota")

"""Decide what a handler gives up while it waits for work through its scheduler, or through a client of its own."""

import asyncio
from contextlib import AbstractContextManager, ExitStack, nullcontext
from typing import Any, Final

from wsaios.engines.invoke.awaited_work import are_models, awaited_work, awaits_models
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.leader import LEADER
from wsaios.engines.local.slot_release import CALL
from wsaios.scheduler.requests import Request

_SHORT_WAIT_S: Final = 0.05
"""A client's wait that ends sooner costs no request to the handler's scheduler."""


async def keeps_slot_for(request: Request[Any]) -> bool:
    """Return whether the current call has `keep_slot`, and the request waits only for models."""
    _, run = CALL.get() or (None, None)
    return run is not None and bool(run.handler.keep_slot) and await awaits_models(LEADER.get(), run.attempts, request)


def outside_quota(request: Request[Any]) -> AbstractContextManager[object]:
    """Return a context in which the current call leaves its tenant's limit, if the awaited work is under that too."""
    _, run = CALL.get() or (None, None)
    if run is None or run.closed:
        return nullcontext()
    # The wait must not depend on the look-up: a blocking client may hold up the event loop that would answer it.
    stack = ExitStack()
    stack.callback(asyncio.create_task(_stay_outside_quota(run, request)).cancel)
    return stack


async def _stay_outside_quota(run: Execution, request: Request[Any]) -> None:
    await asyncio.sleep(_SHORT_WAIT_S)
    leader = LEADER.get()
    work = await awaited_work(leader, run.attempts, request)
    for_model = bool(run.handler.keep_slot) and are_models(work)
    if any(view.tenant == run.attempts[0].tenant for view in work):
        wait = leader.wait_in_slot(run.attempts, for_model=for_model)
        try:
            await asyncio.Future()
        finally:
            wait.cancel()

"""Find out, before the first call, which rows of a plan the ledger already has answers for."""

import asyncio
from collections.abc import Awaitable, Callable

from wsaios.batches.plan.planner import BatchPlan
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.ledger.location import locate
from wsaios.registry.working_dir import ledger_from
from wsaios.scheduler.requests import AnsweredRequests
from wsaios.scheduler.service.reuse.digests import ModelScope
from wsaios.scheduler.service.reuse.forecast import Forecast, numbered_requests


def answered_rows(plan: BatchPlan, ledger: str | None) -> set[int]:
    """Return the 0-based numbers of the rows that would reuse an answer of their first model, or wait for one.

    This only reads, and creates no ledger.
    """
    fingerprints = plan.registry.specs[plan.request.callee].fingerprints if plan.reuses else ()
    if not fingerprints:
        return set()
    try:
        url = ledger_from(plan.folder, ledger)
        if locate(url).is_missing():
            return set()
        store = ledger_of(url, Settings())
        numbers = set[int]()
        first = 0
        try:
            scope = ModelScope(DEFAULT_TENANT, fingerprints)
            forecast = Forecast(store.reads(), scope, provider_batch=_uses_provider(plan), out=_out(plan))
            for part in numbered_requests(plan.arguments()):
                numbers.update(first + at for at in forecast.answered(part))
                first += len(part)
            return numbers
        finally:
            store.close()
    except WsaiosError as error:
        plan.warn(f"the estimate includes rows that may be reused, because the ledger cannot be read: {error}")
        return set()


async def answered_rows_on(plan: BatchPlan, ask: Callable[[AnsweredRequests], Awaitable[list[int]]]) -> set[int]:
    """Return the same as `answered_rows`, from the scheduler that `ask` sends requests to and with its model."""
    numbers = set[int]()
    first = 0
    parts = numbered_requests(plan.arguments())
    callee = plan.request.callee
    own = () if plan.is_described(callee) or callee in plan.on_workers else plan.registry.specs[callee].fingerprints
    while plan.reuses and (part := await asyncio.to_thread(next, parts, None)):
        answered = await ask(AnsweredRequests(callee, part, _uses_provider(plan), _out(plan), fingerprints=own))
        numbers.update(first + at for at in answered)
        first += len(part)
    return numbers


def _uses_provider(plan: BatchPlan) -> bool:
    return bool(plan.request.provider_batch)


def _out(plan: BatchPlan) -> str:
    return "" if plan.files is None else str(plan.files.results)

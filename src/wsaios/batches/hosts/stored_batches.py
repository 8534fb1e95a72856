"""List the ledger's batches for the planner, which blocks."""

import asyncio

from wsaios.batches.costs.earlier_texts.history import sealed_batches
from wsaios.batches.plan.options.supplied import FindBatches
from wsaios.batches.plan.own_loop import on_own_loop
from wsaios.batches.results.reader import Ask
from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.reports.views import BatchView
from wsaios.ledger.location import locate
from wsaios.transport.offline import OfflineAccess


def batches_from(ask: Ask, loop: asyncio.AbstractEventLoop | None = None) -> FindBatches:
    """Return a finder that asks a scheduler. `ask` runs on `loop`, or else on a loop of its own."""
    if loop is None:
        return lambda handler: on_own_loop(_listed(ask, handler))
    return lambda handler: asyncio.run_coroutine_threadsafe(_listed(ask, handler), loop).result()


def batches_in_ledger(url: str, *, dry_run: bool) -> FindBatches:
    """Return a finder that creates no ledger. It migrates one that is too old to read, except in a `dry_run`."""
    return lambda handler: on_own_loop(_read(url, handler, may_migrate=not dry_run))


async def _read(url: str, handler: str, *, may_migrate: bool) -> list[BatchView]:
    location = locate(url)
    if location.is_missing():
        return []
    access = OfflineAccess(url, location.name, lambda: url)
    try:
        return await _listed(access.ask, handler)
    except LedgerUnavailable as error:
        if not error.unmade:
            raise
        if error.schema and may_migrate:
            return await access.run_as_leader(lambda leader: _listed(leader.ask, handler))
        return []
    finally:
        await access.close()


async def _listed(ask: Ask, handler: str) -> list[BatchView]:
    return [batch async for batch in sealed_batches(ask, handler)]

"""Project the cost of a whole input from a sample of it."""

from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Final

from wsaios.kernel.ids import decode
from wsaios.kernel.task import MODEL, Batch
from wsaios.kernel.trial_views import Projection
from wsaios.kernel.usage import BILLION, NOTHING, Spend
from wsaios.kernel.views import BatchView
from wsaios.scheduler.api.requests import BatchProgressOf, BatchStatusOf, ListBatches
from wsaios.sdk.batch.costs.changes import ROW_CONTENT, differences
from wsaios.sdk.batch.costs.repricing import at_current_price
from wsaios.sdk.batch.plan.planner import BatchPlan
from wsaios.sdk.batch.results.reader import Ask
from wsaios.sdk.trial.trial import INPUT_ROWS, SAMPLE

_RECENT_BATCHES: Final = 200
_OTHER_ROWS: Final = ROW_CONTENT | {SAMPLE, "limit", "id", "reading"}


async def project(plan: BatchPlan, ask: Ask, batch: Batch) -> Projection | None:
    """Return the projection for a finished sample; None if it is no sample, or no call has been paid for.

    A reused answer costs nothing in its batch. If that applies to most rows, earlier batches supply the average.
    """
    if plan.trial is None or plan.request.sample is None:
        return None
    return await project_stored(
        ask, await ask(BatchStatusOf(batch.id)), plan.trial.rows, partial(at_current_price, plan)
    )


async def project_stored(
    ask: Ask, batch: BatchView, input_rows: int | None = None, priced: Callable[[Spend], Spend] = lambda spent: spent
) -> Projection | None:
    """Return the same from the ledger alone. By default, the rows of the input and the prices are those on record."""
    if type(input_rows := input_rows or batch.meta.get(INPUT_ROWS)) is not int:
        return None
    spent, rows = NOTHING, 0
    async for view in _alike(ask, batch):
        used = (await ask(BatchProgressOf(decode(view.id, "batch")))).spent
        # With several models, a reused row may have paid for some of them, which would distort the average.
        if not (view.reused and any(stage.handler.startswith(MODEL) for stage in view.then)):
            spent, rows = spent + used, rows + min(view.rows - view.reused, used.calls)
        if 2 * rows >= batch.rows:
            break
    if not rows or not (spent.tokens or spent.nanocost):
        return None
    spent, factor = priced(spent), input_rows / rows
    cost, usd = (round(each * factor) / BILLION for each in (spent.nanocost, spent.nanodollars))
    return Projection(input_rows, None if spent.unpriced else cost, round(spent.tokens * factor), rows, usd)


async def _alike(ask: Ask, own: BatchView) -> AsyncIterator[BatchView]:
    """Yield the batch, and then the finished ones that asked the same about other rows, newest first.

    Those of the same input come before the others, which may have been a copy of it under another name.
    """
    yield own
    recent: list[BatchView] = await ask(ListBatches(_RECENT_BATCHES, states=["sealed"]))
    for other in sorted(recent, key=lambda each: each.meta.get("name") != own.meta.get("name")):
        if (
            other.finished
            and other.id != own.id
            and other.tenant == own.tenant
            and other.meta.get("revisions") == own.meta.get("revisions")
            and other.definition.provider_batch == own.definition.provider_batch
            and _OTHER_ROWS.issuperset(differences(own.meta, other.meta))
        ):
            yield other

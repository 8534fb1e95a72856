"""Keep the answers that a provider still has for the batches that a run replaces.

A replaced batch is cancelled, which discards the answers that have not been collected, although they are billed.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from wsaios.kernel.batch_definition import Stop
from wsaios.kernel.ids import decode
from wsaios.kernel.message import option
from wsaios.kernel.ports.events import Scope
from wsaios.kernel.views import BatchView
from wsaios.scheduler.api.requests import ActOn, BatchProgressOf
from wsaios.sdk.batch.driver import TICK_S
from wsaios.sdk.batch.own_scheduler import OwnScheduler
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.provider_progress import ProviderProgress

_DISCARD: Final = "add " + option("fresh", value=True) + " to cancel it and pay again; its answers are still billed"


def replaced_at_provider(plan: BatchPlan, scheduler: OwnScheduler, batches: Iterable[BatchView]) -> list[BatchView]:
    """Return the other batches with the plan's output file that have rows at a provider; none with `fresh`."""
    if plan.request.fresh:
        return []
    out = str(plan.paths.results)
    others = (each for each in batches if each.meta.get("out") == out and each.meta.get("key") != plan.key)
    return [each for each in others if not each.finished and scheduler.has_rows_at_provider(decode(each.id, "batch"))]


async def collect_answers(
    plan: BatchPlan, scheduler: OwnScheduler, batch: BatchView, note: Callable[[str], None]
) -> Stop | None:
    """Wait until the provider's answers for a replaced batch are stored. Return why the run stops, if it cannot wait.

    Call it before the scheduler releases any work, so that the batch sends no more rows.
    """
    number, provider = decode(batch.id, "batch"), ProviderProgress(note, no_wait=plan.request.no_wait)
    late = "" if plan.request.finish_within_s is None else ", even past " + option("finish_within_s")
    note(f"the input has changed while {batch.id} has rows at the provider")
    note("waiting for their answers" + late + ", so that no row is paid for twice; or " + _DISCARD)
    if batch.stopped is not None:
        await scheduler.ask(ActOn("resume", Scope("batch", number), ""))
    while scheduler.has_rows_at_provider(number):
        progress = await scheduler.ask(BatchProgressOf(number))
        provider.report(progress)
        stop = progress.view.stopped
        # A cap only keeps further rows from being sent.
        if stop := (stop if stop is not None and stop.reason != "cap" else provider.stop(progress)):
            return stop
        await asyncio.sleep(TICK_S)
    return None

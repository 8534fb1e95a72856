"""Give a dry run the texts that the run would use. This only reads the ledger."""

import asyncio
from functools import partial

from wsaios.batches.costs.earlier_texts.history import sealed_batches
from wsaios.batches.costs.earlier_texts.rule import Answered, EarlierTexts, is_same_command
from wsaios.batches.costs.reusable_rows import answered_rows
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.results.reader import Ask
from wsaios.kernel.errors import InvalidInput, WsaiosError
from wsaios.ledger.location import locate
from wsaios.registry.working_dir import ledger_from
from wsaios.transport.offline import OfflineAccess


async def choose_texts(plan: BatchPlan, ask: Ask, answered: Answered) -> None:
    """Apply the rule for earlier texts, and show its notes."""
    if not (plan.may_have_earlier_texts and plan.reuses):
        return
    texts = EarlierTexts(plan, ask, answered)
    own = [batch async for batch in sealed_batches(ask, plan.request.callee) if is_same_command(plan, batch.meta)]
    # An unknown text cannot be estimated, while `choose` may find it by the file's bytes.
    if not own or not await texts.continues(own[0]) or texts.unknown:
        await texts.choose()
    texts.tell()


async def choose_texts_alone(plan: BatchPlan, ledger: str | None) -> None:
    """Do the same without a scheduler. This creates no ledger."""
    if not plan.may_have_earlier_texts:
        return
    url = ledger_from(plan.folder, ledger)
    location = locate(url)
    if location.is_missing():
        return
    access = OfflineAccess(url, location.name, lambda: url)
    try:
        await choose_texts(plan, access.ask, partial(asyncio.to_thread, answered_rows, plan, ledger))
    except InvalidInput:
        raise
    except WsaiosError:
        return  # the estimate itself warns of a ledger that cannot be read
    finally:
        await access.close()

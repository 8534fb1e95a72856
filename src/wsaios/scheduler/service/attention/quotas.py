"""Describe the quotas that are used up."""

from collections.abc import Iterator, Mapping

from wsaios.kernel.monitoring.attention import RAISE_QUOTA, AttentionItem, SpentQuota
from wsaios.kernel.reports.views import amount
from wsaios.kernel.states import State
from wsaios.scheduler.core.dispatch.spending.spent_quotas import spent_quotas_in, spent_quotas_query
from wsaios.scheduler.service.attention.work import START_COMMAND
from wsaios.scheduler.service.storage.async_reads import AsyncReads


async def stored_quotas(reads: AsyncReads, now_us: int, tenant: str) -> dict[SpentQuota, int]:
    """Return the quotas that the last scheduler found used up, each with the number of its tenant's ready tasks."""
    waiting = {}
    for spent in spent_quotas_in(await reads.asked(spent_quotas_query(now_us))):
        if tenant in {"", spent.tenant}:
            waiting[spent] = (await reads.unfinished_totals(spent.tenant)).live.get(State.READY, 0)
    return waiting


def quota_items(
    waiting: Mapping[SpentQuota, int], *, is_for_tenant: bool, has_scheduler: bool
) -> Iterator[AttentionItem]:
    """Describe each quota, beginning with the one that most tasks wait for."""
    for spent in sorted(waiting, key=lambda spent: (-waiting[spent], spent.tenant)):
        count = waiting[spent]
        what = f"{spent.what}; {amount(count, 'task')} {'is' if count == 1 else 'are'} waiting"
        if spent.until:
            what += f"; it resets at {spent.until}"
        if is_for_tenant:
            remedy = "ask the service's operator to raise the quota; `wsaios usage` shows what was used"
        elif has_scheduler:
            remedy = spent.remedy
        elif spent.unit in spent.stored:
            remedy = f"{spent.remedy}, and start a scheduler with `{START_COMMAND}`"
        else:
            remedy = f"{RAISE_QUOTA}, and start a scheduler with `{START_COMMAND}`"
        yield AttentionItem("quota", what, remedy, spent.tenant)

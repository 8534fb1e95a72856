"""Describe the work that waits because its tenant's quota is used up."""

from collections import defaultdict

from wsaios.kernel.costs.accounts import lineage_in
from wsaios.kernel.ids import encode
from wsaios.kernel.monitoring.attention import SpentQuota
from wsaios.kernel.ports.filters import ID_MAX
from wsaios.kernel.tasks.task import Flag, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch.spending.spent_quotas import spent_quota_query, spent_quotas_in
from wsaios.scheduler.service.inspection.explain_models import called_handlers
from wsaios.scheduler.service.storage.async_reads import AsyncReads


async def waiting_for_quotas(core: Core, reads: AsyncReads, now_us: int, tenant: str = "") -> dict[SpentQuota, int]:
    """Count the tasks that each spent quota keeps from starting, for one tenant or for all."""
    caps = core.cycle.caps
    quotas = [spent for spent in caps.spent_quotas.current(now_us) if tenant in {"", spent.tenant}]
    if not quotas:
        return {}
    shard_ids: dict[str, list[int]] = defaultdict(list)
    for window in core.executor.windows.values():
        if (len(window) or not window.complete) and caps.meters(window.shard.handler):
            shard_ids[window.shard.tenant].append(window.shard.id)
    waiting = dict.fromkeys(quotas, 0)
    for spent in quotas:
        if spent.tenant in shard_ids:
            # All ready tasks are ahead of the last possible position.
            waiting[spent] = await reads.ahead(shard_ids[spent.tenant], ID_MAX, ID_MAX, ID_MAX)
    return waiting


def awaited_quota(core: Core, tenant: str, task: Task, now_us: int) -> str:
    """Describe the spent quota that holds up a task's calls, or the work that it has started; else return ""."""
    caps = core.cycle.caps
    spent = caps.spent_quotas.of(tenant, now_us)
    if spent is None:
        return ""
    windows = [
        window
        for window in core.executor.windows.values()
        if window.shard.tenant == tenant and window.head() is not None and caps.meters(window.shard.handler)
    ]
    held_handlers = {window.shard.handler for window in windows}
    if held_handlers.intersection(called_handlers(core, task)) or _has_started_any(core, task, windows):
        return spent.waiting
    return ""


async def stored_quota(reads: AsyncReads, tenant: str, now_us: int) -> str:
    """Describe a tenant's quota if the last scheduler found it used up; else return "".

    Without a scheduler, it is unknown which tasks will call a model.
    """
    for spent in spent_quotas_in(await reads.asked(spent_quota_query(tenant, now_us))):
        if spent.tenant == tenant:
            held = f"{spent.what}; its model calls wait for a higher quota"
            return f"{held}, or until {spent.until}" if spent.until else held
    return ""


def _has_started_any(core: Core, task: Task, windows: list[ShardWindow]) -> bool:
    """Return whether one of the windows' tasks in memory is below this task, at any depth."""
    if not task.body.flags & Flag.STARTED_WORK and task.body.durable is None:
        return False
    name = encode(task.id)
    for window in windows:
        batch = core.table.batches.get(window.shard.batch)
        if batch is not None and name in lineage_in(batch.meta).above:
            return True
        for _, task_id in window:
            held = core.table.tasks.get(task_id)
            if held is not None and held.body.lineage is not None and name in held.body.lineage.above:
                return True
    return False

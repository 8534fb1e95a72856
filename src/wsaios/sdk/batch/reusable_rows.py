"""Tell a dry run which rows the ledger already has answers for."""

import time

from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.task import DEFAULT_TENANT
from wsaios.ledger.location import locate
from wsaios.scheduler.service.reuse.search import reusable_rows
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.working_dir import ledger_from


def answered_rows(plan: BatchPlan, ledger: str | None) -> set[int]:
    """Return the 0-based numbers of the rows that would reuse an answer. This only reads, and creates no ledger."""
    if not plan.reuses:
        return set()
    try:
        url = ledger_from(plan.folder, ledger)
        location = locate(url)
        if not location.remote and (location.path is None or not location.path.exists()):
            return set()
        store = ledger_of(url, Settings())
        try:
            fingerprints, now_us = plan.registry.specs[plan.request.callee].fingerprints, time.time_ns() // 1000
            return reusable_rows(store.reads(), DEFAULT_TENANT, fingerprints, plan.arguments(), now_us)
        finally:
            store.close()
    except WsaiosError as error:
        plan.warn(f"the estimate includes rows that may be reused, because the ledger cannot be read: {error}")
        return set()

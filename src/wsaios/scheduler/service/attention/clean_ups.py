"""List and describe the recent clean-ups that failed or could not run."""

from collections import defaultdict
from typing import Final

from wsaios.definitions.calls import check_filter, check_integer
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.clean_ups import (
    RECENTLY_UNFINISHED,
    UnfinishedCleanUp,
    UnfinishedKind,
    cursor_after,
    decode_unfinished,
    recent_key,
)
from wsaios.kernel.functions.durable import end_of
from wsaios.kernel.monitoring.attention import AttentionItem
from wsaios.kernel.ports.ledger import RecordsBetween
from wsaios.kernel.ports.telemetry import CleanUpCount
from wsaios.kernel.reports.views import amount
from wsaios.scheduler import requests
from wsaios.scheduler.service.storage.async_reads import AsyncReads

_MAX_DESCRIBED: Final = 1000
"""One cancellation can leave 100,000 records, and dashboards poll the list."""
_MAX_NAMED: Final = 5
_PAGE: Final = 1000
_LISTING: Final = "`wsaios task clean-ups` lists them all"
_OUTCOMES: Final[dict[UnfinishedKind, str]] = {
    "not_run": "that could not run",
    "failed": "that failed",
    "incomplete": "that may be incomplete",
}


async def unfinished_clean_ups(
    reads: AsyncReads, now_us: int, request: requests.ListUnfinishedCleanUps
) -> list[UnfinishedCleanUp]:
    """Return a page of the recent records, by tenant and then oldest task first.

    Raises:
        InvalidInput: the tenant, the cursor or the limit is invalid.
    """
    tenant = check_filter("tenant", request.tenant)
    limit = check_integer("limit", request.limit, 1, requests.MAX_LIST)
    prefix = recent_key(tenant) if tenant else ""
    # No key is the beginning of another, so this sorts between the cursor's key and the next.
    low = max(prefix, f"{_key_in(request.cursor)}!") if request.cursor else prefix
    query = RecordsBetween(RECENTLY_UNFINISHED, low, end_of(prefix), limit, descending=False, now_us=now_us)
    return [decode_unfinished(record.value) for record in (await reads.asked(query)).records]


async def clean_up_items(reads: AsyncReads, now_us: int, tenant: str) -> list[AttentionItem]:
    """Describe the recent records, with one item for those that share a handler and a kind."""
    records = await unfinished_clean_ups(reads, now_us, requests.ListUnfinishedCleanUps(tenant, "", _MAX_DESCRIBED))
    groups: dict[tuple[str, str], list[UnfinishedCleanUp]] = defaultdict(list)
    for record in sorted(records, key=lambda record: record.at, reverse=True):
        groups[record.handler, record.kind].append(record)
    is_complete = len(records) < _MAX_DESCRIBED
    items = [_item_of(group, is_complete=is_complete) for group in groups.values()]
    if not is_complete:
        items.append(AttentionItem("omitted", "this list may omit other unfinished clean-ups", _LISTING))
    return items


async def count_clean_ups(reads: AsyncReads, now_us: int) -> dict[str, CleanUpCount]:
    """Count all recent records by kind. They are read in pages, so that other queries can run in between."""
    counts: dict[str, CleanUpCount] = {kind: CleanUpCount() for kind in _OUTCOMES}
    cursor = ""
    while page := await unfinished_clean_ups(reads, now_us, requests.ListUnfinishedCleanUps("", cursor, _PAGE)):
        for record in page:
            counted = counts.setdefault(record.kind, CleanUpCount())
            counted.count += 1
            counted.latest_s = max(counted.latest_s, record.at.timestamp())
        cursor = cursor_after(page[-1])
    return counts


def _item_of(group: list[UnfinishedCleanUp], *, is_complete: bool) -> AttentionItem:
    first = group[0]
    named = group[:_MAX_NAMED]
    task_ids = [record.task for record in named]
    count = amount(len(group), "clean-up") if is_complete else f"at least {amount(len(group), 'clean-up')}"
    what = f"{first.handler} has {count} {_OUTCOMES[first.kind]}: {', '.join(task_ids)}"
    if len(group) > len(named):
        what += f" and {len(group) - len(named):,} more"
    remedy = f"check the steps with `wsaios task show {first.task}`, and undo by hand what is left"
    return AttentionItem("clean_up", what, f"{_LISTING}; {remedy}", first.handler, task_ids)


def _key_in(cursor: str) -> str:
    try:
        key = bytes.fromhex(cursor).decode()
    except ValueError:
        key = ""
    if not key or "\0" in key:
        raise InvalidInput("cursor", f"must be the cursor of an earlier page, not {cursor!r:.80}")
    return key

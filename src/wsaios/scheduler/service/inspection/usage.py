"""Sum up the usage that the ledger has recorded."""

from collections.abc import AsyncIterator
from datetime import date, timedelta
from typing import Any, Final

import msgspec

from wsaios.kernel.costs.usage import BY_BATCH, BY_TENANT, GROUPS, NOTHING, Spend, Subtotal, UsageRow
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler import requests
from wsaios.scheduler.service.storage.records import RecordService

_PAGE: Final = 1000
_SHORT_PAGE: Final = 250
_LONG_HISTORY: Final = 50
"""If a page ends with this many records of one owner that are too old, the next owner probably has many too."""
_EPOCH: Final = date(1970, 1, 1)
_decode: Final = msgspec.json.Decoder(Subtotal).decode


async def usage_rows(records: RecordService, request: requests.GetUsage) -> list[UsageRow]:
    """Return the usage of each group, sorted. Without `by`, that is exactly one row.

    Raises:
        InvalidInput: `by` names something other than `GROUPS`.
    """
    by = request.by
    tenant = request.tenant
    for name in by:
        if name not in GROUPS:
            raise InvalidInput("by", f"must be one of {', '.join(GROUPS)}, not {name!r:.80}")
    first_day = _day_number(request.since)
    collection = BY_BATCH if request.batch or "batch" in by else BY_TENANT
    # The keys of a collection start with the tenant or the batch, so only those of one owner need to be read.
    owner = tenant if collection == BY_TENANT else (request.batch or None)
    sums: dict[tuple[Any, ...], Spend] = {} if by else {(): NOTHING}
    async for subtotal in _subtotals(records, collection, owner, first_day):
        if subtotal.day >= first_day and tenant in {None, subtotal.tenant}:
            group = tuple(_group_value(subtotal, name) for name in by)
            sums[group] = sums.get(group, NOTHING) + subtotal.spend
    return [
        UsageRow(**msgspec.structs.asdict(sums[group].view()), **dict(zip(by, group, strict=True)))
        for group in sorted(sums, key=lambda group: [str(value or "") for value in group])
    ]


async def batch_spend(records: RecordService, batch: int) -> Spend:
    """Return what a batch has used."""
    return sum([subtotal.spend async for subtotal in _subtotals(records, BY_BATCH, batch, 0)], NOTHING)


async def tenant_spend(records: RecordService, tenant: str, since: date | None) -> Spend:
    """Return what a tenant has used from this UTC day on, or ever."""
    subtotals = _subtotals(records, BY_TENANT, tenant, _day_number(since))
    return sum([subtotal.spend async for subtotal in subtotals], NOTHING)


def _day_number(day: date | None) -> int:
    return 0 if day is None else max(0, (day - _EPOCH).days)


async def _subtotals(
    records: RecordService, collection: str, owner: str | int | None, first_day: int
) -> AsyncIterator[Subtotal]:
    prefix, after = ("", "") if owner is None else (Subtotal.prefix(owner), Subtotal.prefix(owner, first_day))
    page_size = _PAGE
    while True:
        page = await records.scan(collection, prefix, after, page_size, descending=False)
        for record in page:
            yield _decode(record.value)
        if len(page) < page_size:
            return
        after = page[-1].key
        page_size = _PAGE
        last = _decode(page[-1].value)
        if last.day < first_day:
            # Skip the rest of this owner's earlier days.
            last_owner = last.tenant if collection == BY_TENANT else last.batch
            after = max(after, Subtotal.prefix(last_owner, first_day))
            if page[-_LONG_HISTORY].key.startswith(Subtotal.prefix(last_owner)):
                page_size = _SHORT_PAGE


def _group_value(subtotal: Subtotal, group: str) -> str | date | None:
    match group:
        case "model":
            return subtotal.handler.removeprefix(MODEL)
        case "tenant":
            return subtotal.tenant
        case "batch":
            return encode(subtotal.batch, "batch") if subtotal.batch else None
        case _:
            return _EPOCH + timedelta(days=subtotal.day)

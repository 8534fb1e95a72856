"""The state of a batch as its ledger holds it, which can be behind what the scheduler had in memory."""

from collections.abc import Iterator
from typing import Final

import msgspec

from wsaios.kernel.ids import IdRange
from wsaios.kernel.ports.ledger import EndedAfter, Ledger, Reads, RecordsBetween
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Outcome
from wsaios.kernel.usage import BY_BATCH, NOTHING, Spend, Subtotal
from wsaios.sdk.batch.error_counts import ErrorCount, top_errors

_UNSUCCESSFUL: Final = tuple(int(state) for state in (State.FAILED, State.CANCELLED, State.EXPIRED, State.LOST))
_PAGE: Final = 1000


def read_committed(ledger: Ledger, batch: Batch) -> tuple[Batch, tuple[ErrorCount, ...]]:
    """Return the stored record of a batch and its most frequent errors. Blocks; the caller closes the ledger.

    Raises:
        LedgerUnavailable, LedgerBroken: the ledger cannot be read.
    """
    reads = ledger.reads()
    stored = reads.batch(batch.id) or batch
    any_failed = any(stored.ended.get(state) for state in _UNSUCCESSFUL)
    return stored, top_errors(_unsuccessful(reads, stored)) if any_failed else ()


def read_spend(ledger: Ledger, batch: int) -> Spend:
    """Return what a batch has used. Blocks and raises like `read_committed`."""
    low, high, total = Subtotal.prefix(batch), f"{Subtotal.prefix(batch)}~", NOTHING
    while page := ledger.reads().asked(RecordsBetween(BY_BATCH, low, high, _PAGE, descending=False, now_us=0)).records:
        total = sum((msgspec.json.decode(each.value, type=Subtotal).spend for each in page), total)
        low = f"{page[-1].key}\0"
    return total


def _unsuccessful(reads: Reads, batch: Batch) -> Iterator[Outcome]:
    for ids in (IdRange(*each) for each in batch.ranges):
        after = ids.first - 1
        while page := reads.asked(EndedAfter(after, ids.last, _UNSUCCESSFUL, _PAGE)).outcomes:
            yield from (outcome for outcome in page if ids.place_of(outcome.id) is not None)
            after = page[-1].id

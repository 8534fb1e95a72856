"""A pass over collections of records in small steps, which one scheduler can begin and a later one can continue."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from wsaios.kernel.functions.durable import end_of
from wsaios.kernel.ports.ledger import Commit, Ledger, Query, QueryResult, RecordsBetween, StoredTaskIds
from wsaios.kernel.storage.record import Record

PAGE_RECORDS: Final = 1000


class SweepProgress(msgspec.Struct):
    """How far a `StepSweep` and the `BlobSweep` after it have got.

    Attributes:
        next_keys: By collection, the key at which to continue, or None if the collection is done.
        blobs_began_us: When the sweep of blobs began; 0 until then.
        blobs_before_us: The time of last use before which a blob was old enough then.
        used_blobs: Hashes of the keys of the blobs that remaining tasks were seen to use.
        released_blobs: The same for the blobs that pruned tasks used.
    """

    next_keys: dict[str, str | None] = {}
    blobs_began_us: int = 0
    blobs_before_us: int = 0
    used_blobs: set[bytes] = set()
    released_blobs: set[bytes] = set()


class Sweep(ABC):
    """One pass, or the rest of the pass that `progress` describes. Each step updates `progress`.

    Attributes:
        deleted: The number of records or blobs deleted so far.
        idle_pages: The number of full pages so far in which nothing was to be deleted.
    """

    def __init__(self, ledger: Ledger, progress: SweepProgress | None = None) -> None:
        self.deleted = 0
        self.idle_pages = 0
        self._ledger = ledger
        self.progress = progress or SweepProgress()
        self._epoch = 0
        self._now_us = 0
        self._has_written = False
        self._steps = self._sweep()

    def step(self, epoch: int, now_us: int) -> bool:
        """Do a small part of the pass as the leader, and return whether more remains. Blocks."""
        self._epoch = epoch
        self._now_us = now_us
        return next(self._steps, False)

    @abstractmethod
    def _sweep(self) -> Iterator[bool]:
        """Run the pass, and yield True after each small part."""

    def _visit(self, collection: str, handle: Callable[[list[Record]], str | None]) -> Iterator[bool]:
        """Handle one page of a collection in each step. If `handle` stops early, it returns the key to continue at."""
        next_key = self.progress.next_keys.get(collection, "")
        while next_key is not None and (page := self._page(collection, next_key, end_of(""))):
            self._has_written = False
            next_key = handle(page)
            if next_key is None and len(page) == PAGE_RECORDS:
                next_key = page[-1].key + "\0"
                if not self._has_written:
                    self.idle_pages += 1
            self.progress.next_keys[collection] = next_key
            yield True
        self.progress.next_keys[collection] = None

    def _page(self, collection: str, low: str, high: str) -> list[Record]:
        return self._ask(RecordsBetween(collection, low, high, PAGE_RECORDS, descending=False, now_us=0)).records

    def _pruned_tasks(self, tasks: set[int]) -> set[int]:
        """Return those of these tasks that the ledger no longer has."""
        return tasks - set(self._ask(StoredTaskIds(tuple(tasks))).ids)

    def _ask(self, query: Query) -> QueryResult:
        return self._ledger.commit(Commit(self._epoch, self._now_us, questions=[query])).answers[0]

    def _write(self, commit: Commit) -> None:
        if commit.records:
            self._ledger.commit(commit)
            self._has_written = True

"""Delete the blobs that no task refers to any more."""

from collections.abc import Iterator
from typing import Final

from wsaios.kernel import blobs
from wsaios.kernel.ports.ledger import ById, Commit, Ledger, Query, QueryResult, RecordsBetween
from wsaios.kernel.record import Record, RecordChange

_USES_PER_STEP: Final = 1000
_BLOBS_PER_STEP: Final = 20
_LAST_KEY: Final = "\U0010ffff"


class BlobSweep:
    """One pass that deletes the blobs which no remaining task refers to, and which were last used long ago.

    A blob whose last task has just gone is deleted whatever its age, unless a client has uploaded it again since.

    The scheduler may commit between two steps of the pass, so the pass can miss a new reference. That is safe: adding a
    reference also updates the blob's time of last use, and the pass reads that time and deletes in one step.

    Attributes:
        deleted: The number of blobs deleted so far.
    """

    def __init__(self, ledger: Ledger, before_us: int) -> None:
        self.deleted = 0
        self._ledger = ledger
        self._before_us = before_us
        self._epoch = 0
        self._now_us = 0
        self._steps = self._sweep()

    def step(self, epoch: int, now_us: int) -> bool:
        """Do a small part of the pass as the leader, and return whether more remains. Blocks."""
        self._epoch = epoch
        self._now_us = now_us
        return next(self._steps, False)

    def _sweep(self) -> Iterator[bool]:
        """Run the pass, and yield after each page."""
        used: set[str] = set()
        released: set[str] = set()
        began_us = self._now_us
        # First find the blobs that remaining tasks use, and those that pruned tasks used. The key of a record of use
        # starts with a task's id, and its value lists blobs.
        for page in self._pages(blobs.USES):
            tasks = {record.key: int(record.key.partition("/")[0]) for record in page}
            answer = self._ask(ById(tuple(set(tasks.values()))))
            remaining = {task.id for task in answer.tasks} | {outcome.id for outcome in answer.outcomes}
            for record in page:
                blob_keys = used if tasks[record.key] in remaining else released
                blob_keys.update(record.value.decode().split("\n"))
            self._write([RecordChange(blobs.USES, key, None) for key, task in tasks.items() if task not in remaining])
            yield True
        # Then delete the unused blobs, a few in each step.
        first_key = ""
        while page := self._page(blobs.LAST_USED, first_key):
            unused = [blob.key for blob in page if blob.key not in used and self._may_delete(blob, released, began_us)]
            self._write([change for key in unused[:_BLOBS_PER_STEP] for change in blobs.deleting(key)])
            self.deleted += len(unused[:_BLOBS_PER_STEP])
            first_key = unused[_BLOBS_PER_STEP] if len(unused) > _BLOBS_PER_STEP else page[-1].key + "\0"
            yield True

    def _may_delete(self, last_use: Record, released: set[str], began_us: int) -> bool:
        """Return whether an unused blob is old enough. `released` has the blobs of the tasks that have been pruned."""
        # The value is the time of last use. `UPLOADED` follows it if a client may still submit a task for the blob.
        lost_last_task = last_use.key in released and not last_use.value.endswith(blobs.UPLOADED)
        return int(last_use.value.removesuffix(blobs.UPLOADED)) < (began_us if lost_last_task else self._before_us)

    def _pages(self, collection: str) -> Iterator[list[Record]]:
        first_key = ""
        while page := self._page(collection, first_key):
            yield page
            first_key = page[-1].key + "\0"

    def _page(self, collection: str, first_key: str) -> list[Record]:
        return self._ask(
            RecordsBetween(collection, first_key, _LAST_KEY, _USES_PER_STEP, descending=False, now_us=0)
        ).records

    def _ask(self, query: Query) -> QueryResult:
        return self._ledger.commit(Commit(self._epoch, self._now_us, questions=[query])).answers[0]

    def _write(self, changes: list[RecordChange]) -> None:
        if changes:
            self._ledger.commit(Commit(self._epoch, self._now_us, records=changes))

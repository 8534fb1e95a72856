"""Delete the blobs that no task refers to any more."""

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final

from wsaios.kernel.ports.ledger import ById, Commit, Ledger
from wsaios.kernel.states import State
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.record import Record, RecordChange
from wsaios.scheduler.runtime.sweeps.sweep import Sweep, SweepProgress

_BLOBS_PER_STEP: Final = 20


class BlobSweep(Sweep):
    """One pass that deletes the blobs which no remaining task refers to, and which were last used long ago.

    A blob whose last task has just gone is deleted whatever its age, unless a client has uploaded it again since.

    The scheduler may commit between two steps of the pass, so the pass can miss a new reference. That is safe: adding a
    reference also updates the blob's time of last use, and the pass reads that time and deletes in one step.
    A pass that is continued days later therefore still judges a blob's age by the time at which it began.
    """

    def __init__(self, ledger: Ledger, before_us: int, progress: SweepProgress | None = None) -> None:
        super().__init__(ledger, progress)
        self._before_us = before_us

    def release(self, keys: Iterable[str]) -> None:
        """Treat these blobs as if the pass had just deleted one of their uses."""
        self.progress.released_blobs.update(map(_hash_of, keys))

    def _sweep(self) -> Iterator[bool]:
        if not self.progress.blobs_began_us:
            self.progress.blobs_began_us = self._now_us
            self.progress.blobs_before_us = self._before_us
        yield from self._visit(blobs.USES, self._read_uses)
        yield from self._visit(blobs.LAST_USED, self._delete_unused)

    def _read_uses(self, page: list[Record]) -> None:
        """Note the blobs that tasks use and those that they have released, and delete the latter's records."""
        # The key of a record of use starts with a task's id, and its value lists blobs. Those of chats have 0.
        task_of = {record.key: int(record.key.partition("/")[0]) for record in page}
        pruned = self._pruned_tasks(set(task_of.values()) - {0})
        calls = tuple(task for key, task in task_of.items() if key.endswith(blobs.OF_CALL))
        ended_calls = self._ask(ById(calls)).outcomes if calls else []
        released = {f"{call.id}{blobs.OF_CALL}" for call in ended_calls if call.state == State.SUCCEEDED}
        released.update(key for key, task in task_of.items() if task in pruned)
        for record in page:
            hashes = self.progress.released_blobs if record.key in released else self.progress.used_blobs
            hashes.update(map(_hash_of, record.value.decode().split("\n")))
        changes = [RecordChange(blobs.USES, key, None) for key in task_of if key in released]
        self._write(Commit(self._epoch, self._now_us, records=changes))

    def _delete_unused(self, page: list[Record]) -> str | None:
        """Delete a few unused blobs, and return the key of the page's next one."""
        unused = [last_use.key for last_use in page if self._may_delete(last_use)]
        changes = [change for key in unused[:_BLOBS_PER_STEP] for change in blobs.deleting(key)]
        self._write(Commit(self._epoch, self._now_us, records=changes))
        self.deleted += len(unused[:_BLOBS_PER_STEP])
        return unused[_BLOBS_PER_STEP] if len(unused) > _BLOBS_PER_STEP else None

    def _may_delete(self, last_use: Record) -> bool:
        """Return whether a blob is unused and old enough."""
        blob = _hash_of(last_use.key)
        if blob in self.progress.used_blobs:
            return False
        # The value is the time of last use. `UPLOADED` follows it if a client may still submit a task for the blob.
        used_us = int(last_use.value.removesuffix(blobs.UPLOADED))
        if blob in self.progress.released_blobs and not last_use.value.endswith(blobs.UPLOADED):
            return used_us < self.progress.blobs_began_us
        return used_us < min(self._before_us, self.progress.blobs_before_us)


def _hash_of(key: str) -> bytes:
    """Shorten a blob's key, so that the stored progress stays small."""
    return hashlib.blake2b(key.encode(), digest_size=12).digest()

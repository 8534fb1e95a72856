"""The sweeps of a short program, which continue where the previous one stopped."""

from typing import Final

import msgspec

from wsaios.kernel.ports.ledger import Commit, Ledger, RecordsByKey
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.runtime.sweeps.blobs import BlobSweep
from wsaios.scheduler.runtime.sweeps.steps import StepSweep
from wsaios.scheduler.runtime.sweeps.sweep import Sweep, SweepProgress

_PRUNING: Final = "pruning"
"""The record collection of how far pruning has got. The SQL that sets the ledger's time back empties it."""
_PROGRESS: Final = "sweeps"


class ShutdownSweeps:
    """Finishes the stored pass over records and blobs, if there is one, and then makes a whole pass.

    The caller may stop after any step and call `finish`. If that is lost, the next program only repeats some steps.

    Attributes:
        idle_pages: The number of full pages so far in which nothing was to be deleted.
    """

    def __init__(self, ledger: Ledger, blobs_before_us: int) -> None:
        self.idle_pages = 0
        self._has_begun = False
        self._ledger = ledger
        self._blobs_before_us = blobs_before_us
        self._stored: bytes | None = None
        self._remaining = self._sweeps_from(SweepProgress())

    def step(self, epoch: int, now_us: int) -> bool:
        """Do a small part as the leader, and return whether more remains. Blocks."""
        if not self._has_begun:
            self._load(epoch, now_us)
        while self._remaining:
            sweep = self._remaining[0]
            idle_before = sweep.idle_pages
            if sweep.step(epoch, now_us):
                self.idle_pages += sweep.idle_pages - idle_before
                return True
            self._remaining.pop(0)
        return False

    def finish(self, epoch: int, now_us: int) -> None:
        """Store the progress of an unfinished pass, or delete that of a finished one. Blocks.

        If there was no time for a step, take one now, so that the pass advances even on a slow database.
        """
        if not self._has_begun:
            self.step(epoch, now_us)
        progress = msgspec.msgpack.encode(self._remaining[0].progress) if self._remaining else None
        if progress != self._stored:
            self._ledger.commit(Commit(epoch, now_us, records=[RecordChange(_PRUNING, _PROGRESS, progress)]))

    def _load(self, epoch: int, now_us: int) -> None:
        query = RecordsByKey(_PRUNING, (_PROGRESS,), 0)
        if records := self._ledger.commit(Commit(epoch, now_us, questions=[query])).answers[0].records:
            self._stored = records[0].value
            progress = msgspec.msgpack.decode(self._stored, type=SweepProgress)
            self._remaining = self._sweeps_from(progress) + self._remaining
        self._has_begun = True

    def _sweeps_from(self, progress: SweepProgress) -> list[Sweep]:
        return [StepSweep(self._ledger, progress), BlobSweep(self._ledger, self._blobs_before_us, progress)]

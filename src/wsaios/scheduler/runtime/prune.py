"""Deletes finished work from the ledger in small chunks, after its retention time or when its batch is deleted."""

import asyncio
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import Unacknowledged, WsaiosError
from wsaios.kernel.ports.ledger import Ledger, Removal
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.runtime.sweeps.blobs import BlobSweep
from wsaios.scheduler.runtime.sweeps.shutdown import ShutdownSweeps
from wsaios.scheduler.runtime.sweeps.steps import StepSweep
from wsaios.scheduler.runtime.sweeps.sweep import Sweep

Fact = tuple[str, str, Any]
RETENTION_S: Final = 7 * 86_400.0
MAX_RETENTION_S: Final = 1e10
_RETENTION_FACT: Final = ("retention", "seconds")
_INTERVAL_S: Final = 600.0
_FIRST_DELAY_S: Final = 60.0
_AT_SHUTDOWN_S: Final = 2.0
_SAVE_TIMEOUT_S: Final = 2.0
_IDLE_PAGES_AT_SHUTDOWN: Final = 4
"""How many full pages of records a short program may read in vain. Each row that it has pruned allows one more."""
_CHUNK_ROWS: Final = 1000
_PAUSE_S: Final = 0.05
_BEING_READ: Final = "another program is reading the ledger"
_MIN_BLOB_AGE_US: Final = 3_600_000_000
"""How long a blob is kept at least, because a client stores it before the task that refers to it."""


def retention_of(facts: Iterable[Fact]) -> float:
    """Return how many seconds a ledger with these facts keeps finished work."""
    return float(next((value for component, key, value in facts if (component, key) == _RETENTION_FACT), RETENTION_S))


class Pruning:
    """Prunes every ten minutes, 1,000 rows at a time with pauses in between, so that commits are not delayed."""

    def __init__(self, loop: Loop, ledger: Ledger, clock: Clock, log: Log) -> None:
        self._loop = loop
        self._ledger = ledger
        self._clock = clock
        self._log = log
        self._retention_us: int | None = None
        self._task: asyncio.Task[None] | None = None
        self._done_once = False
        self._pruned_rows = 0
        self.not_erased = ""
        """Why the ledger's files may still hold a deleted batch, or an empty string. Each round tries again."""

    def keep_for(self, wanted_s: float | None, facts: Iterable[Fact]) -> list[Fact]:
        """Set the retention to `wanted_s`, or to the stored value if it is None, and return the facts to store.

        Nothing is pruned before this is called.
        """
        stored_s = retention_of(facts)
        self._retention_us = int((stored_s if wanted_s is None else wanted_s) * 1e6)
        return [] if wanted_s in {None, stored_s} else [(*_RETENTION_FACT, wanted_s)]

    def start(self) -> None:
        """Start pruning. The first round waits a minute, since the program may want to read or retry old work."""
        self._done_once = False
        self._pruned_rows = 0
        self._task = asyncio.get_running_loop().create_task(self._run(), name="wsaios-prune")

    async def stop(self) -> None:
        """Stop pruning, and leave the remaining rows for a later round."""
        task = self._task
        self._task = None
        if task is not None:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def catch_up(self) -> None:
        """At shutdown, prune for up to two seconds if no round has finished, so that short programs prune too.

        If the sweeps do not finish, store how far they got. The next short program continues there.
        """
        if self._done_once or self._retention_us is None or self._loop.rebuilding():
            return
        before_us, blobs_before_us = self._expiry_times(self._retention_us)
        sweeps = ShutdownSweeps(self._ledger, blobs_before_us)
        with suppress(TimeoutError, WsaiosError):
            async with asyncio.timeout(_AT_SHUTDOWN_S):
                await self._prune_rows(before_us, 0.0)
                while sweeps.idle_pages < _IDLE_PAGES_AT_SHUTDOWN + self._pruned_rows:
                    if not await self._as_leader(sweeps.step):
                        break
        with suppress(TimeoutError, WsaiosError):
            await asyncio.wait_for(self._as_leader(sweeps.finish), _SAVE_TIMEOUT_S)

    async def round(self, pause_s: float = _PAUSE_S) -> int:
        """Prune everything past its retention time, and return the number of rows deleted."""
        if self._retention_us is None:
            return 0
        return await self._prune_before(*self._expiry_times(self._retention_us), pause_s)

    async def delete_batch(self, batch_id: int) -> bool:
        """Delete a batch with its rows and the blobs that only they use. Return False if it is unfinished or unknown.

        One transaction deletes the batch's record. If the rest is interrupted, the next round of pruning completes it.
        """
        if not await self._loop.run_between_steps(self._ledger.delete_batch, batch_id):
            return False
        try:
            # No work is older than time 0, so this deletes only what the batch has left behind.
            await self._prune_before(0, 0, 0.0)
            await self._erase_deleted(compact=True)
        except WsaiosError as error:
            self.not_erased = str(error)
        if self.not_erased:
            self._log.warning("a deleted batch stays in the ledger's files until a later round", reason=self.not_erased)
        return True

    async def erase(self, removal: Removal, rows: int) -> None:
        """Delete a part of an erasure's data, `rows` rows at a time. Commits go on in between."""

        def erase_part() -> bool:
            if (core := self._loop.core) is None:
                raise Unacknowledged("the scheduler is recovering from a failed commit")
            return self._ledger.erase(removal, rows, core.table.shards)

        while not await self._loop.run_between_steps(erase_part):
            pass

    async def release_blobs(self, keys: Collection[str]) -> int:
        """Delete those of these blobs that nothing else uses or is uploading, and return their number."""
        sweep = BlobSweep(self._ledger, 0)
        sweep.release(keys)
        while (has_more := await self._as_leader(sweep.step)) is not False:
            if has_more is None:
                raise Unacknowledged("the scheduler is recovering from a failed commit")
        return sweep.deleted

    async def clean_files(self, *, compact: bool) -> str:
        """Remove deleted rows from the ledger's files. Say why that has failed, if it has."""
        try:
            is_erased = await self._erase_deleted(compact=compact)
        except WsaiosError as error:
            self.not_erased = str(error)
            return self.not_erased
        return "" if is_erased else _BEING_READ

    async def _erase_deleted(self, *, compact: bool) -> bool:
        """Remove deleted rows from the ledger's files. `compact` also drops the free space, which may hold them."""
        is_erased = await self._loop.run_between_steps(partial(self._ledger.erase_deleted, compact=compact))
        if compact:
            self.not_erased = "" if is_erased else _BEING_READ
        return is_erased

    def _expiry_times(self, retention_us: int) -> tuple[int, int]:
        """Return the times before which work must have finished, and a blob must have been last used, to be deleted."""
        now_us = self._clock.now_us()
        return now_us - retention_us, now_us - max(retention_us, _MIN_BLOB_AGE_US)

    async def _prune_before(self, before_us: int, blobs_before_us: int, pause_s: float) -> int:
        """Delete the work that finished before `before_us`, then its records, and then old unused blobs."""
        total = 0
        while True:
            total += await self._prune_rows(before_us, pause_s)
            steps = StepSweep(self._ledger)
            total += await self._run_sweep(steps, pause_s)
            if not steps.has_deleted_batches:
                break
        return total + await self._run_sweep(BlobSweep(self._ledger, blobs_before_us), pause_s)

    async def _prune_rows(self, before_us: int, pause_s: float) -> int:
        total = 0
        deleted = _CHUNK_ROWS
        while deleted >= _CHUNK_ROWS and self._loop.running():
            deleted = await self._loop.run_between_steps(self._prune_chunk, before_us)
            total += deleted
            self._pruned_rows += deleted
            if deleted >= _CHUNK_ROWS:
                await asyncio.sleep(pause_s)
        return total

    async def _run_sweep(self, sweep: Sweep, pause_s: float) -> int:
        while self._loop.running():
            if not await self._as_leader(sweep.step):
                break
            await asyncio.sleep(pause_s)
        return sweep.deleted

    async def _as_leader[T](self, function: Callable[[int, int], T]) -> T | None:
        """Call a function between two steps, with the epoch and the time. Return None while the core is rebuilt."""

        def call() -> T | None:
            core = self._loop.core
            return None if core is None else function(core.table.epoch, self._clock.now_us())

        return await self._loop.run_between_steps(call)

    def _prune_chunk(self, before_us: int) -> int:
        # This runs between two steps, so the core's set of shards cannot change during the call.
        core = self._loop.core
        return self._ledger.prune(before_us, _CHUNK_ROWS, core.table.shards if core is not None else None)

    async def _run(self) -> None:
        await asyncio.sleep(_FIRST_DELAY_S)
        while True:
            try:
                await self.round()
                self._done_once = True
                await self._erase_deleted(compact=bool(self.not_erased))
            except WsaiosError as error:
                self._log.warning("pruning failed and will be retried later", reason=str(error))
            await asyncio.sleep(_INTERVAL_S)

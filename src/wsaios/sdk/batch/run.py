"""Run one batch to completion as the ledger's owner, and write its files. An interrupted run resumes when repeated."""

import asyncio
import time
from collections.abc import Iterator, Mapping
from typing import Final, Literal, Protocol

from wsaios.bootstrap.settings import GRACE_S, Settings
from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.errors import Interrupted, LedgerBroken, LedgerUnavailable, Unacknowledged
from wsaios.kernel.ids import IdRange, decode, encode, walk
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, BatchState
from wsaios.kernel.views import BatchView
from wsaios.ledger.location import locate
from wsaios.ports.events import Hold, RestrictToBatch, Scope
from wsaios.scheduler.service.read_retry import patiently
from wsaios.sdk.batch.blockers import limits_told, refuse_paused, why_still
from wsaios.sdk.batch.conflicts import given_up, owns_out, refuse_foreign, refuse_ledger, refuse_unknown
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.result_files import result_files
from wsaios.sdk.batch.summary import Summary, summary_of
from wsaios.sdk.working_dir import lanes_from, ledger_from

Phase = Literal["check", "accept", "run", "write"]
TICK_S: Final = 0.1
STILL_S: Final = 10.0
_TOLD_EVERY: Final = 1000
_BATCHES_KNOWN: Final = 10_000
_GIVEN_UP: Final = "replaced by a fresh run"


class BatchListener(Protocol):
    """Receives the progress of a batch run."""

    def phase(self, phase: Phase, total: int) -> None:
        """Start a phase; `total` is in bytes for "check", otherwise in rows."""

    def advance(self, done: int, failed: int = 0) -> None:
        """Report how much of the current phase is done, and how many of those rows failed."""

    def note(self, text: str) -> None:
        """Show a message to the user."""


class BatchRun:
    """One execution of a batch plan; call `go` only once."""

    def __init__(
        self, plan: BatchPlan, listener: BatchListener, *, ledger: str | None = None, grace_s: float = GRACE_S
    ) -> None:
        self._plan = plan
        self._listener = listener
        self._url = ledger_from(plan.folder, ledger)
        self._began_s = time.monotonic()
        self._work: asyncio.Task[None] | None = None
        self._stopping = False
        self._batch: Batch | None = None
        self._before = 0
        self._parts: Wiring
        self._grace_s = grace_s

    async def go(self) -> Summary:
        """Acquire the ledger, run the remaining rows and write the files. After `stop`, return a partial summary.

        Raises:
            InvalidInput, InputError: ``--out`` belongs to another batch or to the ledger, or the input has changed.
            LedgerOwned, LedgerTooNew, LedgerBroken, LedgerUnavailable: the ledger cannot be used.
        """
        plan = self._plan
        location = locate(self._url)
        refuse_ledger(plan, location.path)
        if not location.remote and (location.path is None or not location.path.exists()):
            refuse_unknown(plan, plan.paths.existing())
        settings = Settings(lanes_from(plan.folder), grace_s=self._grace_s, serves=False)
        self._parts = Wiring(self._url, settings, plan.handlers, {spec.name: spec for spec in plan.specs})
        # Other work in the ledger must not start, so hold everything until this batch is identified.
        self._parts.loop.post(Hold(held=True))
        await self._parts.start(f"batch run of {plan.file.path.name}")
        try:
            self._work = asyncio.get_running_loop().create_task(self._all())
            if self._stopping:
                self._work.cancel()
            await asyncio.gather(self._work, return_exceptions=True)
        finally:
            await self._parts.stop()
        if not self._work.cancelled():
            self._work.result()
        return self._summary()

    @property
    def but(self) -> str:
        """The suffix for a "run the same command again" hint, given whether the batch has been accepted yet."""
        return self._plan.request.but(accepted=self._batch is not None)

    def stop(self) -> None:
        """Make `go` return soon. Running rows get the grace period; the others stay in the ledger for the next run."""
        self._stopping = True
        if self._work is not None:
            self._work.cancel()

    async def _all(self) -> None:
        batch = self._batch = await self._found_or_accepted()
        self._before = sum(batch.ended.values())
        if not _over(batch):
            await self._run(batch)
        await self._write(self._batch)

    async def _found_or_accepted(self) -> Batch:
        plan, parts = self._plan, self._parts
        await parts.service.control.flush()  # after this, an interrupted submission's rows are discarded
        known = await parts.service.inspector.batches(_BATCHES_KNOWN)
        refuse_foreign(plan, known)
        found = await parts.service.batch_by_key(plan.key)
        if plan.request.fresh or found is None or found.state != BatchState.SEALED:
            if not owns_out(plan, found):
                refuse_unknown(plan, plan.paths.existing())
            if plan.request.resume:
                self._listener.note("there is nothing to resume; starting the batch")
            found = await self._accept()
        elif (given_up_before := await self._given_up(found)) or not _over(found):
            if not owns_out(plan, found):
                refuse_unknown(plan, plan.paths.existing())
            self._listener.note(f"resuming {encode(found.id, 'batch')}")
            found = await self._wanted_again(found, given_up_before)
        for earlier in given_up(plan, known, encode(found.id, "batch")):
            await parts.service.control.act("cancel", Scope("batch", decode(earlier, "batch")), _GIVEN_UP)
        return found

    async def _given_up(self, batch: Batch) -> list[int]:
        """Return the rows that were cancelled only because another run replaced this batch."""
        if not batch.ended.get(State.CANCELLED):
            return []
        outcomes = self._parts.service.waits.outcomes(batch.ranges)
        return [outcome.id async for outcome, _ in outcomes if outcome.body.reason == _GIVEN_UP]

    async def _wanted_again(self, batch: Batch, rows: list[int]) -> Batch:
        service = self._parts.service
        for first in range(0, len(rows), _TOLD_EVERY):
            some = rows[first : first + _TOLD_EVERY]
            await asyncio.gather(*(service.control.act("replay", Scope("task", row)) for row in some))
        return await service.batch(batch.id) if rows else batch

    async def _accept(self) -> Batch:
        plan = self._plan
        self._listener.phase("accept", plan.checked.rows)
        rows = self._counted(plan.arguments())
        try:
            return await self._parts.service.submissions.submit_many(
                plan.request.callee, rows, {"then": plan.request.way}, keep=True, key=plan.key, meta=plan.meta()
            )
        except (Unacknowledged, Interrupted) as error:
            # Whether or not the batch was accepted, the next run finds out by its key.
            reason = f"{error.reason or 'it was briefly unavailable'}; nothing is lost, run the same command again"
            raise LedgerUnavailable("--ledger", reason) from error

    def _counted(self, rows: Iterator[Mapping[str, object]]) -> Iterator[Mapping[str, object]]:
        for count, row in enumerate(rows, 1):
            yield row
            if count % _TOLD_EVERY == 0:
                self._listener.advance(count)

    async def _run(self, batch: Batch) -> None:
        parts, listener = self._parts, self._listener
        await refuse_paused(parts, self._url, self._plan, batch)
        for told in await limits_told(parts, self._plan, batch):
            listener.note(told)
        finished = asyncio.ensure_future(parts.service.waits.batch_end(batch.id))
        listener.phase("run", batch.rows)
        parts.loop.post(RestrictToBatch(batch.id))
        parts.loop.post(Hold(held=False))
        try:
            await self._tell_progress(batch, finished)
            await finished
        finally:
            finished.cancel()
        self._batch = over = await patiently(parts.loop, parts.service.batch, batch.id)
        listener.advance(over.rows, over.rows - over.ended.get(State.SUCCEEDED, 0))

    async def _tell_progress(self, batch: Batch, finished: "asyncio.Future[BatchView]") -> None:
        parts, listener = self._parts, self._listener
        done, since_s, patience_s, away = -1, time.monotonic(), STILL_S, False
        while not finished.done():
            try:
                view = await parts.service.inspector.batch(batch.id)
                listener.advance(view.done, view.done - view.ended.get(State.SUCCEEDED.word, 0))
                if view.done != done:
                    done, since_s, patience_s = view.done, time.monotonic(), STILL_S
                elif time.monotonic() - since_s > patience_s:
                    if why := await why_still(parts, batch):
                        listener.note(why)
                    since_s, patience_s = time.monotonic(), 2 * patience_s
                away = False
            except LedgerUnavailable as error:
                # Running rows continue; `finished` fails if the outage is permanent.
                if not away:
                    listener.note(f"waiting for the ledger: {error.reason}")
                away = True
            await asyncio.wait([finished], timeout=TICK_S)

    async def _write(self, batch: Batch) -> None:
        plan, parts = self._plan, self._parts
        self._listener.phase("write", batch.rows)
        ranges = [IdRange(*part) for part in batch.ranges]
        places = zip(walk(ranges), plan.row_ids(), strict=True)
        with result_files(plan.paths, (plan.request.callee, *plan.request.then), self.but) as files:
            number = 0
            async for outcome, result in parts.service.waits.outcomes(batch.ranges):
                task, row_id = next(places)
                if outcome.id != task:
                    raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
                number += 1
                files.add(number, row_id, outcome, result)
                if number % _TOLD_EVERY == 0:
                    self._listener.advance(number)
            if next(places, None) is not None:
                raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
            files.sync()
            if files.differ():
                if not owns_out(plan, batch):
                    refuse_unknown(plan, plan.paths.existing())
                files.place(parts.failpoint)

    def _summary(self) -> Summary:
        batch, core = self._batch, self._parts.loop.core
        if batch is not None and core is not None:
            batch = core.table.batches.get(batch.id, batch)
        whole = self._work is not None and not self._work.cancelled()
        seconds = time.monotonic() - self._began_s
        return summary_of(self._plan, batch, self._before, whole=whole, seconds=seconds, ledger=self._url)


def _over(batch: Batch) -> bool:
    return sum(batch.ended.values()) >= batch.rows

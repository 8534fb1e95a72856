"""Run one batch to completion as the ledger's owner, and write its files. An interrupted run resumes when repeated."""

import asyncio
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final, Literal, Protocol

from msgspec.structs import replace

from wsaios.bootstrap.interpreter import TUNING
from wsaios.bootstrap.settings import GRACE_S, Settings
from wsaios.bootstrap.wiring import Wiring
from wsaios.config.lanes import local_lanes
from wsaios.inference.serving.cache import ANSWERS
from wsaios.kernel.batch_definition import STOP, Stop
from wsaios.kernel.errors import Interrupted, LedgerBroken, LedgerUnavailable, Unacknowledged
from wsaios.kernel.ids import IdRange, decode, encode, walk
from wsaios.kernel.ports.events import Hold, RestrictToBatch, Scope
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.task import Batch, BatchState
from wsaios.kernel.usage import NOTHING, Usage
from wsaios.kernel.views import BatchView
from wsaios.ledger.location import locate
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.service.read_retry import read_with_retry
from wsaios.scheduler.service.usage import batch_spend
from wsaios.sdk.batch.blockers import describe_limits, explain_stall, refuse_paused
from wsaios.sdk.batch.committed import read_committed, read_spend
from wsaios.sdk.batch.conflicts import (
    owns_out,
    refuse_foreign,
    refuse_ledger,
    refuse_unknown,
    replaced_batches,
    unless_outdated,
)
from wsaios.sdk.batch.error_counts import ErrorCount, one_line
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.provider_watch import ProviderWatch
from wsaios.sdk.batch.result_files import result_files
from wsaios.sdk.batch.summary import Summary, summary_of
from wsaios.sdk.batch.usage_watch import UsageWatch
from wsaios.sdk.working_dir import lanes_from, ledger_from

Phase = Literal["check", "accept", "run", "write"]
TICK_S: Final = 0.1
STALL_S: Final = 10.0
_CHUNK_ROWS: Final = 1000
_MAX_BATCHES: Final = 10_000
_REPLACED: Final = "replaced by a fresh run"


class BatchListener(Protocol):
    """Receives the progress of a batch run."""

    def phase(self, phase: Phase, total: int) -> None:
        """Start a phase; `total` is in bytes for "check", otherwise in rows."""

    def advance(self, done: int, failed: int = 0) -> None:
        """Report how much of the current phase is done, and how many of those rows failed."""

    def used(self, usage: Usage) -> None:
        """Report the tokens and cost of the batch so far. Not called while it has used none."""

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
        self._stopped: Stop | None = None
        self._errors: tuple[ErrorCount, ...] = ()
        self._spent = NOTHING
        self._truncated: int | None = None
        self._wiring: Wiring
        self._grace_s = grace_s

    async def go(self) -> Summary:
        """Acquire the ledger, run the remaining rows and write the files. After `stop`, return a partial summary.

        The run also stops by itself if the provider rejects the account or stays down, or at its cap on tokens or
        cost; the summary then says so.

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
        settings = replace(settings, lanes=local_lanes(plan.models.config.lanes, settings.lanes))
        self._wiring = Wiring(self._url, settings, plan.registry.handlers, plan.registry.specs, plan.remote)
        plan.registry.connect(self._wiring.register_handler, Records(Dispatcher(self._wiring.service).ask, ANSWERS))
        # Other work in the ledger must not start, so hold everything until this batch is identified.
        self._wiring.loop.post(Hold(held=True))
        await self._wiring.start(f"batch run of {plan.file.path.name}")
        try:
            self._work = asyncio.get_running_loop().create_task(self._run_and_write())
            if self._stopping:
                self._work.cancel()
            await asyncio.gather(self._work, return_exceptions=True)
            # Read while the ledger is still owned, if the counts are final: a later reader leaves SQLite's log files.
            final = self._batch is not None and _is_finished(self._batch)
            if final:
                await self._read_committed()
        finally:
            await self._wiring.stop()
            await plan.registry.stop()
        if not self._work.cancelled():
            self._work.result()
        if not final:
            await self._read_committed()
            await asyncio.to_thread(self._wiring.ledger.close)
        return self._summary()

    @property
    def rerun_suffix(self) -> str:
        """The suffix for a "run the same command again" hint, given whether the batch has been accepted yet."""
        return self._plan.request.rerun_suffix(accepted=self._batch is not None)

    def stop(self) -> None:
        """Make `go` return soon. Running rows get the grace period; the others stay in the ledger for the next run."""
        self._stopping = True
        if self._work is not None:
            self._work.cancel()

    async def _run_and_write(self) -> None:
        batch = self._batch = await self._find_or_submit()
        self._before = sum(batch.ended.values())
        if not _is_finished(batch):
            await self._run(batch)
        if self._stopped is None:
            await self._write(self._batch)

    async def _find_or_submit(self) -> Batch:
        plan, wiring = self._plan, self._wiring
        await wiring.service.control.flush()  # after this, an interrupted submission's rows are discarded
        known = await wiring.service.inspector.batches(_MAX_BATCHES)
        refuse_foreign(plan, known)
        found = unless_outdated(plan, await wiring.service.batch_by_key(plan.key), self._listener.note)
        if plan.request.fresh or found is None or found.state != BatchState.SEALED:
            if not owns_out(plan, found):
                refuse_unknown(plan, plan.paths.existing())
            if plan.request.resume:
                self._listener.note("there is nothing to resume; starting the batch")
            found = await self._accept()
        elif (replaced_rows := await self._replaced_rows(found)) or not _is_finished(found):
            if not owns_out(plan, found):
                refuse_unknown(plan, plan.paths.existing())
            self._listener.note(f"resuming {encode(found.id, 'batch')}")
            found = await self._replay_rows(found, replaced_rows)
        for earlier in replaced_batches(plan, known, encode(found.id, "batch")):
            await wiring.service.control.act("cancel", Scope("batch", decode(earlier, "batch")), _REPLACED)
        return found

    async def _replaced_rows(self, batch: Batch) -> list[int]:
        """Return the rows that were cancelled only because another run replaced this batch."""
        if not batch.ended.get(State.CANCELLED):
            return []
        outcomes = self._wiring.service.waits.outcomes(batch.ranges)
        return [outcome.id async for outcome, _ in outcomes if outcome.body.reason == _REPLACED]

    async def _replay_rows(self, batch: Batch, rows: list[int]) -> Batch:
        service = self._wiring.service
        for first in range(0, len(rows), _CHUNK_ROWS):
            some = rows[first : first + _CHUNK_ROWS]
            await asyncio.gather(*(service.control.act("replay", Scope("task", row)) for row in some))
        return await service.batch(batch.id) if rows else batch

    async def _accept(self) -> Batch:
        plan = self._plan
        self._listener.phase("accept", plan.checked.rows)
        rows = self._counted(plan.rows())
        options = {"then": plan.request.way, **plan.definition(), **self._batch_options()}
        try:
            accepted = await self._wiring.service.submissions.submit_many(
                plan.request.callee, rows, options, keep=True, key=plan.key, meta=plan.meta(), checked=True
            )
        except (Unacknowledged, Interrupted) as error:
            # Whether or not the batch was accepted, the next run finds out by its key.
            reason = f"{error.reason or 'it was briefly unavailable'}; nothing is lost, run the same command again"
            raise LedgerUnavailable("--ledger", reason) from error
        # The core counts outcomes in its own record before they are committed.
        return replace(accepted, ended=dict(accepted.ended))

    def _batch_options(self) -> dict[str, object]:
        request = self._plan.request
        holding = {"hold": True, "outage_timeout_s": request.outage_timeout_s, "on_stop": "pause"}
        return {**request.budget.caps(), **({"hold": False} if request.keep_going else holding)}

    def _counted(self, rows: Iterator[Mapping[str, object]]) -> Iterator[Mapping[str, object]]:
        for count, row in enumerate(rows, 1):
            yield row
            if count % _CHUNK_ROWS == 0:
                self._listener.advance(count)

    async def _run(self, batch: Batch) -> None:
        wiring, listener = self._wiring, self._listener
        # The options of this run replace those of earlier ones, and running the command again ends a stop.
        await wiring.service.control.define(batch.id, self._batch_options(), anew=True)
        if STOP in batch.meta:
            await wiring.service.control.act("resume", Scope("batch", batch.id))
        await refuse_paused(wiring, self._url, self._plan, batch)
        await self._plan.models.load(skip=self._plan.request.model if self._plan.remote else None)
        TUNING.expect_requests(self._plan.models.concurrent_requests)
        for note in await describe_limits(wiring, self._plan, batch):
            listener.note(note)
        request = self._plan.request
        self._spent = await read_with_retry(wiring.loop, batch_spend, wiring.service.records, batch.id)
        if self._spent.unpriced and request.budget.max_cost is not None:
            listener.note(f"--max-cost leaves out the earlier calls without a price ({self._spent.unpriced:,})")
        usage = UsageWatch(wiring, self._spent)
        finished = asyncio.ensure_future(wiring.service.waits.batch_end(batch.id))
        listener.phase("run", batch.rows)
        wiring.loop.post(RestrictToBatch(batch.id))
        wiring.loop.post(Hold(held=False))
        try:
            await self._report_progress(batch, finished, usage)
            if self._stopped is not None:
                return
            await finished
        finally:
            finished.cancel()
        self._batch = final = await read_with_retry(wiring.loop, wiring.service.batch, batch.id)
        self._report_usage(usage)
        listener.advance(final.rows, final.rows - final.ended.get(State.SUCCEEDED, 0))

    def _report_usage(self, usage: UsageWatch) -> None:
        self._spent = usage.spent()
        if self._spent.tokens or self._spent.nanocost:
            self._listener.used(self._spent.view())

    async def _report_progress(self, batch: Batch, finished: "asyncio.Future[BatchView]", usage: UsageWatch) -> None:
        wiring, listener = self._wiring, self._listener
        done, since_s, stall_s, unavailable = -1, time.monotonic(), STALL_S, False
        provider = ProviderWatch(wiring, self._plan, batch.id, listener.note)
        while not finished.done():
            provider.check()
            try:
                view = await wiring.service.inspector.batch(batch.id)
                self._batch = replace(batch, ended={state: view.ended.get(state.word, 0) for state in ENDED})
                self._report_usage(usage)
                listener.advance(view.done, view.done - view.ended.get(State.SUCCEEDED.word, 0))
                if view.stopped is not None and not view.finished:
                    stop = replace(view.stopped, message=one_line(view.stopped.message))
                    self._stopped = self._plan.request.budget.explain(stop, self._spent)
                    return
                if view.done != done or provider.held:
                    done, since_s, stall_s = view.done, time.monotonic(), STALL_S
                elif time.monotonic() - since_s > stall_s:
                    if why := await explain_stall(wiring, batch):
                        listener.note(why)
                    since_s, stall_s = time.monotonic(), 2 * stall_s
                unavailable = False
            except LedgerUnavailable as error:
                # Running rows continue; `finished` fails if the outage is permanent.
                if not unavailable:
                    listener.note(f"waiting for the ledger: {error.reason}")
                unavailable = True
            await asyncio.wait([finished], timeout=TICK_S)

    async def _write(self, batch: Batch) -> None:
        plan, wiring = self._plan, self._wiring
        self._listener.phase("write", batch.rows)
        ranges = [IdRange(*part) for part in batch.ranges]
        expected_rows = zip(walk(ranges), plan.row_ids(), strict=True)
        stages = (plan.request.callee, *plan.request.then)
        with result_files(
            plan.paths, stages, self.rerun_suffix, plan.kept, plan.layout, openai_format=plan.openai_format
        ) as files:
            number = 0
            async for outcome, result in wiring.service.waits.outcomes(batch.ranges):
                task, row_id = next(expected_rows)
                if outcome.id != task:
                    raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
                number += 1
                files.add(number, row_id, outcome, result)
                if number % _CHUNK_ROWS == 0:
                    self._listener.advance(number)
            if next(expected_rows, None) is not None:
                raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
            self._truncated = files.truncated
            for warning in await files.finish():
                self._listener.note(warning)
            if files.differ():
                if not (owns_out(plan, batch) or await files.only_add_columns()):
                    refuse_unknown(plan, plan.paths.existing())
                files.install(wiring.failpoint)

    async def _read_committed(self) -> None:
        batch = self._batch
        if batch is None:
            return
        # If the ledger cannot be read now, the last counts that were read from it stand.
        with suppress(LedgerUnavailable, LedgerBroken):
            self._spent = await asyncio.to_thread(read_spend, self._wiring.ledger, batch.id)
            if batch.ended.get(State.SUCCEEDED, 0) < batch.rows:
                self._batch, self._errors = await asyncio.to_thread(read_committed, self._wiring.ledger, batch)

    def _summary(self) -> Summary:
        batch, seconds = self._batch, time.monotonic() - self._began_s
        completed = self._work is not None and not self._work.cancelled() and self._stopped is None
        summary = summary_of(self._plan, batch, self._before, completed=completed, seconds=seconds, ledger=self._url)
        usage = self._spent.view() if self._spent.calls else None
        truncated = self._spent.truncated if self._truncated is None else self._truncated
        return replace(summary, top_errors=self._errors, stopped=self._stopped, usage=usage, truncated=truncated)


def _is_finished(batch: Batch) -> bool:
    return sum(batch.ended.values()) >= batch.rows

"""Run one batch to completion as the ledger's owner, and write its files. An interrupted run resumes when repeated."""

import asyncio
import time
from contextlib import suppress

from msgspec.structs import replace

from wsaios.bootstrap.settings import GRACE_S
from wsaios.kernel.batch_progress import FoundBatch
from wsaios.kernel.errors import LedgerBroken, LedgerUnavailable
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch
from wsaios.kernel.views import BatchView
from wsaios.ledger.location import locate
from wsaios.scheduler.service.batch_runs import MAX_BATCHES
from wsaios.sdk.batch.committed import read_committed, read_spend
from wsaios.sdk.batch.conflicts import owns_out, refuse_foreign, refuse_ledger, refuse_unknown, updates_out
from wsaios.sdk.batch.driver import CHUNK_ROWS, BatchDriver, BatchListener, is_finished
from wsaios.sdk.batch.error_counts import ErrorCount
from wsaios.sdk.batch.own_scheduler import OwnScheduler
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.replaced_batches import collect_answers, refuse_discarding, replaced_at_provider
from wsaios.sdk.batch.result_files import ResultFiles, result_files
from wsaios.sdk.batch.summary import Summary, summary_of
from wsaios.sdk.batch.written_files import remember
from wsaios.sdk.working_dir import ledger_from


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
        self._updates = False
        self._errors: tuple[ErrorCount, ...] = ()
        self._truncated: int | None = None
        self._scheduler = OwnScheduler(plan, self._url, grace_s)
        self._wiring = self._scheduler.wiring
        self._driver = BatchDriver(plan, self._scheduler, listener)

    async def go(self) -> Summary:
        """Acquire the ledger, run the remaining rows and write the files. After `stop`, return a partial summary.

        The run also stops by itself if the provider rejects the account or stays down, or at its cap on tokens or
        cost; the summary then says so.

        Raises:
            InvalidInput, InputError: the output file belongs to another batch or the ledger, or the input has changed.
            LedgerOwned, LedgerTooNew, LedgerBroken, LedgerUnavailable: the ledger cannot be used.
        """
        plan = self._plan
        location = locate(self._url)
        refuse_ledger(plan, location.path)
        if not location.remote and (location.path is None or not location.path.exists()):
            refuse_unknown(plan, plan.paths.existing())
        await self._scheduler.start(f"batch run of {plan.file.path.name}")
        try:
            self._work = asyncio.get_running_loop().create_task(self._run_and_write())
            if self._stopping:
                self._work.cancel()
            await asyncio.gather(self._work, return_exceptions=True)
            # Read while the ledger is still owned, if the counts are final: a later reader leaves SQLite's log files.
            final = self._driver.batch is not None and is_finished(self._driver.batch)
            if final:
                await self._read_committed()
        finally:
            await self._scheduler.stop()
        if not self._work.cancelled():
            self._work.result()
        if not final:
            await self._read_committed()
            await asyncio.to_thread(self._wiring.ledger.close)
        return self._summary()

    @property
    def rerun_suffix(self) -> str:
        """The suffix for a "run the same command again" hint, given whether the batch has been accepted yet."""
        return self._plan.request.rerun_suffix(accepted=self._driver.batch is not None)

    def stop(self) -> None:
        """Make `go` return soon. Running rows get the grace period; the others stay in the ledger for the next run."""
        self._stopping = True
        if self._work is not None:
            self._work.cancel()

    async def _run_and_write(self) -> None:
        batches = await self._wiring.service.inspector.batches(MAX_BATCHES)
        replaced = replaced_at_provider(self._plan, self._scheduler, batches)
        found = await self._find_and_check_files(batches, replaced)
        for each in replaced:
            self._driver.stopped = await collect_answers(self._plan, self._scheduler, each, self._listener.note)
            if self._driver.stopped is not None:
                return
        batch = await self._driver.start(found)
        await self._driver.follow(batch)
        if self._driver.stopped is None:
            await self._write(batch)

    async def _find_and_check_files(self, batches: list[BatchView], replaced: list[BatchView]) -> FoundBatch | None:
        """Return the batch to resume, if any. Refuse to run rows whose results would replace another's files."""
        plan = self._plan
        self._updates = await updates_out(plan, batches, self._wiring.service.records)
        if self._updates:
            return await self._driver.find()
        refuse_discarding(plan, replaced)
        refuse_foreign(plan, batches)
        found = await self._driver.find()
        if found is None or ((found.has_work or plan.request.retry_failed) and not owns_out(plan, found.batch)):
            refuse_unknown(plan, plan.paths.existing())
        return found

    async def _write(self, batch: Batch) -> None:
        plan, wiring = self._plan, self._wiring
        self._listener.phase("write", batch.rows)
        ranges = [IdRange(*part) for part in batch.ranges]
        expected_rows = zip(walk(ranges), plan.row_ids(), strict=True)
        with result_files(
            plan.paths,
            plan.request.stages,
            self.rerun_suffix,
            plan.kept,
            plan.layout,
            openai_format=plan.openai_format,
            cheap_model=plan.request.cheap_model,
        ) as files:
            number = 0
            async for outcome, result in wiring.service.waits.outcomes(batch.ranges):
                task, row_id = next(expected_rows)
                if outcome.id != task:
                    raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
                number += 1
                files.add(number, row_id, outcome, result)
                if number % CHUNK_ROWS == 0:
                    self._listener.advance(number)
            if next(expected_rows, None) is not None:
                raise LedgerBroken(self._url, f"row {number + 1} of {encode(batch.id, 'batch')} has no outcome")
            self._truncated = files.truncated
            for warning in await files.finish():
                self._listener.note(warning)
            await self._install(files, batch)

    async def _install(self, files: ResultFiles, batch: Batch) -> None:
        plan, service = self._plan, self._wiring.service
        differ = files.differ()
        if differ and self._updates:
            # The files may have been edited while the rows ran.
            await updates_out(plan, await service.inspector.batches(MAX_BATCHES), service.records)
        elif differ and not (owns_out(plan, batch) or await files.only_add_columns()):
            refuse_unknown(plan, plan.paths.existing())
        if plan.request.model is not None:
            await remember(service.records, plan.paths, batch.id)
        if differ:
            files.install(self._wiring.failpoint)

    async def _read_committed(self) -> None:
        driver, batch = self._driver, self._driver.batch
        if batch is None:
            return
        # If the ledger cannot be read now, the last counts that were read from it stand.
        with suppress(LedgerUnavailable, LedgerBroken):
            driver.spent = await asyncio.to_thread(read_spend, self._wiring.ledger, batch.id)
            if batch.ended.get(State.SUCCEEDED, 0) < batch.rows:
                driver.batch, self._errors = await asyncio.to_thread(read_committed, self._wiring.ledger, batch)

    def _summary(self) -> Summary:
        driver, seconds = self._driver, time.monotonic() - self._began_s
        completed = self._work is not None and not self._work.cancelled() and driver.stopped is None
        summary = summary_of(
            self._plan, driver.batch, driver.before, completed=completed, seconds=seconds, ledger=self._url
        )
        summary = replace(
            summary, provider_batches=tuple(each.id for each in driver.provider.batches), cascade=driver.cascade.view
        )
        usage = driver.spent.view() if driver.spent.calls else None
        truncated = driver.spent.truncated if self._truncated is None else self._truncated
        return replace(summary, top_errors=self._errors, stopped=driver.stopped, usage=usage, truncated=truncated)

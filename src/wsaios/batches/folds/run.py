"""Run the folds of a plan one after another, on the host and under the caps of its run."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any

from wsaios.batches.hosts.driver import BatchDriver, BatchListener, Host, Phase, describe_cap
from wsaios.batches.plan.folds import FoldPlan
from wsaios.batches.progress.displays import SilentProgress
from wsaios.batches.results.reader import ResultRow
from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.costs.usage import NOTHING, Spend, Usage
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.requests import BatchProgressOf

Lock = Callable[[], AbstractAsyncContextManager[Any]]


class FoldRun:
    """One run of some `folds`. Call `go` only once. `handler_wait_s` is as in `BatchDriver`.

    Attributes:
        batches: The batches of the folds that have finished.
        results: The results of their examples, by the numbers that those have in their table.
        ran: The examples that finished in this run.
        stopped: Why a fold stopped by itself.
    """

    def __init__(self, folds: list[FoldPlan], listener: BatchListener, *, handler_wait_s: float | None = None) -> None:
        self.folds = folds
        self._progress = _FoldProgress(listener, sum(len(fold.examples) for fold in folds))
        self._handler_wait_s = handler_wait_s
        self._driver: BatchDriver | None = None
        self._spent_by_fold: dict[str, Spend] = {}
        self.batches: list[Batch] = []
        self.results: dict[int, ResultRow] = {}
        self.ran = 0
        self.stopped: Stop | None = None

    @property
    def batch(self) -> Batch | None:
        """The batch of the latest fold, which the caller pauses if it is interrupted."""
        return None if self._driver is None else self._driver.batch

    @property
    def spent(self) -> Spend:
        """What the folds are known to have used, including their earlier runs."""
        return sum(self._spent_by_fold.values(), NOTHING)

    async def spent_earlier(self, host: Host) -> Spend:
        """Return what the folds have used before, if that limits the failed rows that a run asks again.

        Otherwise no batch runs after a later one has, so each only needs to know what those before it have used.
        """
        for plan, _ in self.folds:
            if plan.request.retry_failed and (stored := await BatchDriver(plan, host, SilentProgress()).find()):
                self._spent_by_fold[plan.key] = (await host.ask(BatchProgressOf(stored.batch.id))).spent
        return self.spent

    async def go(self, host: Host, spent_before: Spend, alone: Lock = nullcontext) -> None:
        """Run the folds until all have finished or one stops. Each is resumed or submitted inside `alone`.

        The caps cover the folds together with `spent_before`.
        """
        for fold in self.folds:
            self.stopped = await self._run(fold, host, spent_before, alone)
            if self.stopped is not None:
                return

    async def _run(self, fold: FoldPlan, host: Host, spent_before: Spend, alone: Lock) -> Stop | None:
        plan = fold.plan
        request = plan.request
        driver = BatchDriver(plan, host, self._progress, handler_wait_s=self._handler_wait_s)
        own = self._spent_by_fold.pop(plan.key, NOTHING)
        driver.spent_elsewhere = spent_before + self.spent
        async with alone():
            stored = await driver.find()
            has_failed_rows = stored is not None and stored.batch.ended.get(State.SUCCEEDED, 0) < stored.batch.rows
            needs_calls = stored is None or stored.has_work or (request.retry_failed and has_failed_rows)
            if needs_calls and request.cap is not None and request.cap.reached(driver.spent_elsewhere):
                return Stop("cap", describe_cap(request, own, driver.spent_elsewhere) or "")
            self._driver = driver
            batch = await driver.start(stored)
        await driver.follow(batch)
        self._spent_by_fold[plan.key] = driver.spent
        if driver.stopped is not None:
            return driver.stopped
        rows = [row async for page in plan.reader(host.ask, batch.id).pages() for row in page]
        self.results.update(zip(fold.examples, rows, strict=True))
        self.batches.append(batch)
        self.ran += batch.rows - driver.before
        self._progress.add_finished(batch.rows, sum(row.error is not None for row in rows))
        return None


class _FoldProgress:
    """Shows the rows of all folds as one phase of a `listener`."""

    def __init__(self, listener: BatchListener, examples: int) -> None:
        self._listener = listener
        self._examples = examples
        self._is_shown = False
        self._is_running = False
        self._done = 0
        self._failed = 0

    def phase(self, phase: Phase, total: int) -> None:  # noqa: ARG002  # that of one fold
        """Start the listener's phase when the first rows run."""
        self._is_running = phase == "run"
        if self._is_running and not self._is_shown:
            self._is_shown = True
            self._listener.note(f"grading {self._examples:,} examples by cross-validation")
            self._listener.phase("run", self._examples)

    def advance(self, done: int, failed: int = 0) -> None:
        """Report the running fold's rows together with those of the finished folds."""
        if self._is_running:
            self._listener.advance(self._done + done, self._failed + failed)

    def add_finished(self, rows: int, failed: int) -> None:
        """Count the rows of a finished fold."""
        self._done += rows
        self._failed += failed

    def used(self, usage: Usage) -> None:
        """Do nothing, because one fold's usage would pass for that of all."""

    def note(self, text: str) -> None:
        """Show a message."""
        self._listener.note(text)

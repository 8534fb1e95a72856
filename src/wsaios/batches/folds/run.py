"""Run the folds of a plan one after another, on the host and under the caps of its run."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any, NamedTuple

from msgspec.structs import replace

from wsaios.batches.folds.plans import FoldPlan
from wsaios.batches.hosts.driver import BatchDriver, BatchListener, Host, Phase, describe_cap
from wsaios.batches.map.frames import DictRows
from wsaios.batches.map.results import Results
from wsaios.batches.plan.request import BatchRequest
from wsaios.kernel.batch_definition import Stop
from wsaios.kernel.task import Batch
from wsaios.kernel.usage import BILLION, NOTHING, Cap, Spend, Usage

Lock = Callable[[], AbstractAsyncContextManager[Any]]


class FinishedFold(NamedTuple):
    """A fold with its batch, and the results of its examples in their order."""

    fold: FoldPlan
    batch: Batch
    results: Results


class FoldRun:
    """One run of the `folds` of a request. Call `go` only once. `handler_wait_s` is as in `BatchDriver`.

    Attributes:
        finished: The folds that have all their results.
        spent: What the folds have used, including their earlier runs.
        ran: The examples that finished in this run.
        stopped: Why a fold stopped by itself.
    """

    def __init__(
        self,
        request: BatchRequest,
        folds: list[FoldPlan],
        listener: BatchListener,
        *,
        handler_wait_s: float | None = None,
    ) -> None:
        self.folds = folds
        self._request = request
        self._progress = _FoldProgress(listener, sum(len(fold.examples) for fold in folds))
        self._handler_wait_s = handler_wait_s
        self._driver: BatchDriver | None = None
        self.finished: list[FinishedFold] = []
        self.spent = NOTHING
        self.ran = 0
        self.stopped: Stop | None = None

    @property
    def batch(self) -> Batch | None:
        """The batch of the latest fold, which the caller pauses if it is interrupted."""
        return None if self._driver is None else self._driver.batch

    async def go(self, host: Host, spent_before: Spend, alone: Lock = nullcontext) -> None:
        """Run the folds until all have finished or one stops. Each is resumed or submitted inside `alone`.

        The request's caps cover the folds together with `spent_before`.
        """
        for fold in self.folds:
            if (stop := await self._run(fold, host, spent_before + self.spent, alone)) is not None:
                self.stopped = self._explained(stop, spent_before + self.spent)
                return

    def _explained(self, stop: Stop, spent: Spend) -> Stop:
        """Return a stop in the terms of the request's caps. The fold's own are only what was left of them."""
        if stop.reason == "cap" and _is_used_up(self._request, spent):
            return replace(stop, message=describe_cap(self._request, spent, "with its folds, the run") or stop.message)
        return stop

    async def _run(self, fold: FoldPlan, host: Host, spent_before: Spend, alone: Lock) -> Stop | None:
        plan = replace(fold.plan, request=_with_caps_left(fold.plan.request, spent_before))
        driver = BatchDriver(plan, host, self._progress, handler_wait_s=self._handler_wait_s)
        async with alone():
            stored = await driver.find()
            needs_calls = stored is None or stored.has_work or plan.request.retry_failed
            if needs_calls and _is_used_up(self._request, spent_before):
                return Stop("cap", "")
            self._driver = driver
            batch = await driver.start(stored)
        await driver.follow(batch)
        self.spent += driver.spent
        if driver.stopped is not None:
            return driver.stopped
        results = Results()
        await results.read(plan, host.ask, batch.id, self._progress, DictRows([]))
        self.finished.append(FinishedFold(fold, batch, results))
        self.ran += batch.rows - driver.before
        self._progress.add_finished(batch.rows, batch.rows - results.errors.count(None))
        return None


def _is_used_up(request: BatchRequest, spent: Spend) -> bool:
    cap = Cap.of(request.token_budget, request.max_cost)
    return cap is not None and cap.reached(spent)


def _with_caps_left(request: BatchRequest, spent: Spend) -> BatchRequest:
    """Return the request with caps that are lower by what has been `spent`."""
    if (cap := Cap.of(request.token_budget, request.max_cost)) is None:
        return request
    # A finished fold is still read when nothing is left, and a cap must be positive.
    left = cap.minus(spent)
    token_budget = None if left.tokens is None else max(left.tokens, 1)
    max_cost = None if left.nanocost is None else max(left.nanocost, 1) / BILLION
    return replace(request, token_budget=token_budget, max_cost=max_cost)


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

"""Stop a batch if its model refuses all the first rows with the same error, or gives only unusable answers."""

import re
from typing import Final

import msgspec

from wsaios.kernel.batches.batch_definition import Stop, definition_of
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.model import UNSUPPORTED, UNSUPPORTED_ATTACHMENT, UnusableAnswer
from wsaios.kernel.providers.stored_response import stored_response
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import MODEL, Batch, Failure, Shard, Task
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable

FIRST_ROWS: Final = 50
"""How many rows must fail alike to stop a batch."""
_VARYING: Final = re.compile(r"(?<![\w-])[\w-]*\d[\w-]*")
"""Matches words with digits, such as counts and request ids. They are masked before error messages are compared."""


class _FailureCount(msgspec.Struct):
    """A count of the rows that failed with the same error.

    `signature` is that error's message with its numbers masked. It is empty for unusable answers. `stop` is the reason
    that the batch gets if it stops.
    """

    stop: Stop
    signature: str
    rows: int = 0


class FirstRows:
    """Counts the failed rows of each model of a batch, until a row succeeds or fails in another way.

    A failure usually arrives sooner than an answer, so the first results can be misleading. After `FIRST_ROWS` failures
    no more rows start, but the batch stops only if the calls that are still running fail too. One failure is enough
    if it says that the model lacks what was asked for. The counts are not stored, and start from zero after a stop.

    A refused form of attachment stops a batch at any time, since the rows before it may have had none.

    All this applies only if the batch has the option `hold` for the handler, which `BatchDefinition.holds` tells.
    `FirstRows.holds` is another question: whether the failures so far keep rows from starting.

    Attributes:
        series: By batch and handler, the failures so far.
    """

    def __init__(self, table: TaskTable, stops: Stops) -> None:
        self._table = table
        self._stops = stops
        self._no_longer_judged: set[tuple[int, str]] = set()
        self.series: dict[tuple[int, str], _FailureCount] = {}

    def ended(self, task: Task, report: Ended, failure: Failure) -> None:
        """Record an unsuccessful attempt. Call this after its outcome has been applied to the task.

        The attempt counts only if the task is a row of a batch and has now failed permanently.
        """
        shard = self._table.shards[task.shard]
        if task.state != State.FAILED or not shard.batch:
            return
        batch = self._table.batches[shard.batch]
        key = (shard.batch, shard.handler)
        if failure.kind == UNSUPPORTED_ATTACHMENT and definition_of(batch.meta).holds(shard.handler):
            self._stops.stop(batch, Stop("attachment", str(failure)))
        if not self.is_judging(batch, shard.handler):
            return
        # The server has sent an error response whose cause the engine does not recognise.
        is_unknown_status = report.cause == Cause.NONE and stored_response(failure.traceback) is not None
        if report.cause == Cause.REQUEST or is_unknown_status:
            new = _FailureCount(Stop("refused", str(failure)), masked(failure))
        elif failure.kind == UnusableAnswer.__name__ or _was_answered(report):
            new = _FailureCount(Stop("unusable", str(failure)), "")
        else:
            return
        if not self._stops.stopped(batch):
            series = self.series.setdefault(key, new)
            series.rows += FIRST_ROWS if failure.kind == UNSUPPORTED else 1
            if series.signature != new.signature:
                self.clear(shard)

    def is_judging(self, batch: Batch, handler: str) -> bool:
        """Return whether a batch's model would still be stopped if its next rows all failed alike."""
        is_undecided = (batch.id, handler) not in self._no_longer_judged and not batch.ended.get(State.SUCCEEDED)
        return is_undecided and handler.startswith(MODEL) and definition_of(batch.meta).holds(handler)

    def clear(self, shard: Shard) -> None:
        """Stop counting for the shard's batch and model, because a row succeeded or failed differently."""
        key = shard.batch, shard.handler
        if shard.batch and key not in self._no_longer_judged and shard.handler.startswith(MODEL):
            # Drop the entries of finished batches, so that the set stays small.
            self._no_longer_judged = {
                (batch, handler) for batch, handler in self._no_longer_judged if batch in self._table.batches
            }
            self._no_longer_judged.add(key)

    def holds(self, shard: Shard) -> bool:
        """Return whether so many rows have failed that no more may start until the running calls have ended."""
        series = self.series.get((shard.batch, shard.handler))
        return series is not None and series.rows >= FIRST_ROWS

    def run(self) -> None:
        """Stop the batches whose first rows have all failed, and drop the counts that are no longer needed."""
        for key, series in list(self.series.items()):
            batch_id, handler = key
            batch = self._table.batches.get(batch_id)
            has_success = batch is not None and batch.ended.get(State.SUCCEEDED)
            if batch is None or has_success or key in self._no_longer_judged or self._stops.stopped(batch):
                del self.series[key]
            elif series.rows >= FIRST_ROWS and not self.is_running(batch_id, handler):
                del self.series[key]
                self._stops.stop(batch, series.stop)

    def is_running(self, batch: int, handler: str) -> bool:
        """Return whether any call of a batch's handler is running."""
        shards = self._table.executor.slots.shards()
        return any(shard.batch == batch and shard.handler == handler for shard in shards)


def masked(failure: Failure) -> str:
    """Return a failure's text without the counts and ids in which the errors of different rows differ."""
    return _VARYING.sub("#", str(failure))


def _was_answered(report: Ended) -> bool:
    """Return whether a failed attempt received an answer from the model, and so was billed for it.

    A call that got no answer, as after a timeout, may have usage too, but only an estimate. So a call whose tokens were
    not `estimated` was answered. If all were estimated, the attempt counts only if it failed with an error that no
    retry would cure (`GIVEN_UP`), which a timeout is not.
    """
    spend = report.spend
    if spend is None or not spend.calls:
        return False
    return spend.calls > spend.estimated or report.verdict == Verdict.GIVEN_UP

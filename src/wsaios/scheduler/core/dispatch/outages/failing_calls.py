"""Stop the batch of a command when the provider fails the model calls of its rows' functions.

A call that gets an account error still fails, because its function may catch that and turn to another model. Only if
the function fails too is the batch stopped. The row then uses up no attempt, and repeats the call once it is resumed.
"""

from http import HTTPStatus
from math import inf

import msgspec

from wsaios.kernel.batches.batch_definition import Stop, definition_of
from wsaios.kernel.functions.durable import AccountError
from wsaios.kernel.ports.engine import Cause, Ended
from wsaios.kernel.providers.stored_response import stored_response
from wsaios.kernel.states import State
from wsaios.kernel.tasks.retry import wait_us
from wsaios.kernel.tasks.task import MODEL, Batch, Failure, Task
from wsaios.scheduler.core.dispatch.outages.breakers import OPENING_FAILURES, ProviderFault
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable


class _Outage(msgspec.Struct):
    """The calls to one model that have failed since its last answer."""

    since_us: int
    fault: ProviderFault
    failures: int = 0


class FailingCalls:
    """Watches the calls below the batches that `stopping_batch` returns. `answered_us` is that of `Breakers`."""

    def __init__(self, table: TaskTable, stops: Stops, answered_us: dict[str, int]) -> None:
        self._table = table
        self._stops = stops
        self._answered_us = answered_us
        # By batch, its first account error since it last stopped. Earlier ones may have been corrected.
        self._refused_us: dict[int, int] = {}
        # By handler, the latest start of a call that has succeeded, while any batch has had an account error.
        self._served_us: dict[str, int] = {}
        # By batch and handler, whether the latest account error had status 403, which a request's content can cause.
        self._is_forbidden: dict[tuple[int, str], bool] = {}
        self._outages: dict[tuple[int, str], _Outage] = {}

    def stopping_batch(self, task: Task) -> Batch | None:
        """Return the batch of a command above a model call, if a provider's failure pauses that batch."""
        shard = self._table.shards[task.shard]
        batch = self._table.lineages.calling_batch(shard) if shard.handler.startswith(MODEL) else None
        return batch if batch is not None and _pauses_for_provider(batch) else None

    def holding(self, batch: int) -> ProviderFault | None:
        """Return the latest failure of a model that keeps failing a batch's calls, or None."""
        for (batch_id, handler), outage in self._outages.items():
            is_over = self._answered_us.get(handler, 0) > outage.since_us
            if batch_id == batch and outage.failures >= OPENING_FAILURES and not is_over:
                return outage.fault
        return None

    def succeeded(self, task: Task) -> None:
        """Record that a running task's call has succeeded."""
        if self._refused_us:
            handler = self._table.shards[task.shard].handler
            self._served_us[handler] = max(self._served_us.get(handler, 0), task.body.changed_us)

    def failed(self, task: Task, report: Ended, failure: Failure) -> None:
        """Record that a model call or a row has failed, and stop the batch if the provider is at fault."""
        table = self._table
        if (batch := self.stopping_batch(task)) is not None:
            self._forget_finished()
            self._note_account(batch, task, failure, is_refused=report.cause == Cause.ACCOUNT or report.budget_spent)
            # A model with its own `outage_timeout_s` decides how long its calls wait.
            spec = table.executor.handlers.get(table.shards[task.shard].handler)
            has_timeout = "stops_for_calls" in batch.meta and not (spec and spec.outage_timeout_s)
            if has_timeout and report.cause in {Cause.OUTAGE, Cause.OVERLOAD}:
                self._note_outage(batch, task, ProviderFault(Cause.OUTAGE, failure))
        elif self.waits_for_account(task, report):
            batch = table.batches[table.shards[task.shard].batch]
            if any(self._is_current(batch, error) for error in _raised_account_errors(task, report)):
                del self._refused_us[batch.id]
                self._stops.stop(batch, Stop("account", str(failure)))

    def waits_for_account(self, task: Task, report: Ended) -> bool:
        """Return whether a row has failed on an account error that its own request has not caused."""
        errors = _raised_account_errors(task, report)
        batch = self._table.batches.get(self._table.shards[task.shard].batch)
        if not errors or batch is None or not _pauses_for_provider(batch):
            return False
        return not any(self._is_current(batch, error) and self._may_concern_row(batch, error) for error in errors)

    def wait_left_s(self, batch: Batch, task: Task) -> float:
        """Return how long a call that has met an outage may wait for its next try; 0 if it is at fault itself.

        It is if it still fails after the outage timeout, although the model has answered other calls in that time.
        """
        handler = self._table.shards[task.shard].handler
        timeout_s = definition_of(batch.meta).outage_timeout_s
        outage = self._outages.get((batch.id, handler))
        if outage is None:
            return inf
        return max(0.0, timeout_s - (self._table.now_us - outage.since_us) / 1e6)

    def _is_current(self, batch: Batch, error: AccountError) -> bool:
        return batch.id in self._refused_us and error.since_us >= self._refused_us[batch.id]

    def _may_concern_row(self, batch: Batch, error: AccountError) -> bool:
        """Return whether a row's own request may have been refused, which must not keep its batch from finishing."""
        is_last_row = batch.ended.get(State.SUCCEEDED, 0) > 0 and sum(batch.ended.values()) == batch.rows - 1
        has_answered_since = self._served_us.get(error.handler, 0) > error.since_us
        return is_last_row or has_answered_since or self._is_forbidden.get((batch.id, error.handler), False)

    def _note_account(self, batch: Batch, task: Task, failure: Failure, *, is_refused: bool) -> None:
        """Record in a call whether its latest failure was an account error. Its function learns that from it."""
        now_us = self._table.now_us
        handler = self._table.shards[task.shard].handler
        if is_refused and not self._stops.stopped(batch):
            self._refused_us.setdefault(batch.id, now_us)
            response = stored_response(failure.traceback)
            self._is_forbidden[batch.id, handler] = response is not None and response.status == HTTPStatus.FORBIDDEN
        if (durable := task.body.durable) is None:
            return
        if not is_refused:
            durable.account_error = None
        elif durable.account_error is None or task.body.attempts == 1:
            durable.account_error = AccountError(handler, now_us)

    def _note_outage(self, batch: Batch, task: Task, fault: ProviderFault) -> None:
        """Extend the outage of a call's model, and stop the batch if that has lasted for its outage timeout."""
        now_us = self._table.now_us
        handler = self._table.shards[task.shard].handler
        answered_us = self._answered_us.get(handler, 0)
        task.body.outage_us = task.body.outage_us or now_us
        outage = self._outages.pop((batch.id, handler), None)
        if self._stops.stopped(batch):
            return
        if outage is None or answered_us > outage.since_us:
            outage = _Outage(now_us, fault)
        outage.fault = fault
        outage.failures += 1
        has_lasted = now_us - outage.since_us >= wait_us(definition_of(batch.meta).outage_timeout_s)
        if has_lasted and task.body.outage_us > answered_us:
            self._stops.stop(batch, Stop("outage", str(fault.failure)))
        else:
            self._outages[batch.id, handler] = outage

    def _forget_finished(self) -> None:
        batches = self._table.batches
        self._refused_us = {batch: at_us for batch, at_us in self._refused_us.items() if batch in batches}
        self._is_forbidden = {key: value for key, value in self._is_forbidden.items() if key[0] in batches}
        self._outages = {key: outage for key, outage in self._outages.items() if key[0] in batches}


def _pauses_for_provider(batch: Batch) -> bool:
    definition = definition_of(batch.meta)
    return "key" in batch.meta and definition.hold is True and definition.on_stop == "pause"


def _raised_account_errors(task: Task, report: Ended) -> list[AccountError]:
    """Return the account errors of the steps whose exceptions have ended a function's attempt."""
    durable = task.body.durable
    if durable is None or not durable.refused_steps:
        return []
    return [error for name, error in durable.refused_steps.items() if name in report.failed_steps]

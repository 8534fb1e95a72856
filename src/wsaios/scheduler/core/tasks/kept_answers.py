"""Keep the answers that a provider's batch has for cancelled or paused rows, and use them if the rows run again."""

from collections.abc import Sequence
from functools import partial
from typing import Final

import msgspec

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.costs.usage import DAY_US, NOTHING, Spend
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.ledger import QueryResult, RecordsByKey
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Flag, Task
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.reports import Reports

KEPT_ANSWERS: Final = "provider_batch.answers"
"""The record collection of the answers, by task id."""
_KEPT_US: Final = 30 * DAY_US


class KeptAnswer(msgspec.Struct, frozen=True):
    """A handler's result for a row. Its `spend` has already been added to the totals, but not to the row."""

    handler: str
    result: bytes
    thinking: str
    spend: Spend | None
    origin: Origin | None = None


class KeptAnswers:
    """Stores the answers, and gives them to ready rows that have `Flag.LEFT_AT_PROVIDER`.

    A row gets that flag when its attempt is cancelled in a *job*, which is one batch at a provider's batch API.
    """

    def __init__(self, table: TaskTable, reports: Reports) -> None:
        self._table = table
        self._reports = reports
        self._being_loaded: set[int] = set()

    def keep(self, handler: str, report: Ended, spend: Spend | None) -> None:
        """Store the result of an obsolete attempt that has succeeded."""
        value = msgspec.msgpack.encode(KeptAnswer(handler, report.result, report.thinking, spend, report.origin))
        expires_us = self._table.now_us + _KEPT_US
        self._table.commit.records.append(RecordChange(KEPT_ANSWERS, str(report.task), value, expires_us))

    def look_up(self, task_ids: Sequence[int]) -> None:
        """Ask the ledger for the answers of these tasks, whose jobs must have committed all their results."""
        if new_ids := [task_id for task_id in task_ids if task_id not in self._being_loaded]:
            self._being_loaded.update(new_ids)
            query = RecordsByKey(KEPT_ANSWERS, tuple(map(str, new_ids)), self._table.now_us)
            self._table.ask(query, partial(self._answers_loaded, new_ids))

    def _answers_loaded(self, task_ids: list[int], answer: QueryResult) -> None:
        """Give each task that is still ready its kept answer, if it has one. The others may then start."""
        table = self._table
        stored = {int(record.key): record.value for record in answer.records}
        self._being_loaded.difference_update(task_ids)
        for task in filter(None, map(table.tasks.get, task_ids)):
            if task.state != State.READY or task.id in table.ended_now:
                continue
            task.body.flags &= ~Flag.LEFT_AT_PROVIDER
            table.touch(task)
            if task.id in stored:
                table.commit.records.append(RecordChange(KEPT_ANSWERS, str(task.id), None))
                self._finish_with(task, msgspec.msgpack.decode(stored[task.id], type=KeptAnswer))

    def _finish_with(self, task: Task, kept: KeptAnswer) -> None:
        """Finish the row's current stage. The history shows an attempt that took no time."""
        table = self._table
        shard = self._table.shards[task.shard]
        if shard.handler != kept.handler:
            return
        if kept.spend is not None:
            task.body.spend = (task.body.spend or NOTHING) + kept.spend
        table.move(task, State.RUNNING, "the provider's batch had already answered it", fence=True)
        table.stage_counts.add_incoming(shard, 1)
        report = Ended(task.id, task.fence, Verdict.SUCCEEDED, kept.result, thinking=kept.thinking, origin=kept.origin)
        self._reports.take([report])

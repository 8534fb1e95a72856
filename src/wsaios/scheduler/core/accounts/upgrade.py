"""Gives accounts to the durable functions of release 0.4.0 or earlier, as the last part of a migration.

Those releases kept a cap in the task's own record, and added a child's usage to its parent's record when the child
ended. What they added stays there. The rest is charged to the accounts, once.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage, Terms, put_lineage, storing_own, storing_terms
from wsaios.kernel.costs.usage import BILLION, BY_BATCH, NOTHING, Spend, Subtotal
from wsaios.kernel.functions.durable import STEPS, decode_step, parent_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, QueryResult, RecordsByKey
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Batch, Outcome, Task
from wsaios.scheduler.core.dispatch.spending.account_book import Book, records_of, total_of
from wsaios.scheduler.core.goals.plans import actions_in
from wsaios.scheduler.core.state.task_table import TaskTable

_FACT: Final = ("accounts", "upgrade")
"""The fact in which the schema's migration has listed the ids of the unfinished functions and of their children."""
_LEFTOVERS: Final = ("accounts", "leftovers")
_LATE: Final = "durable.late"
"""The record collection of `_LateUsage`, by task."""


class _LateUsage(msgspec.Struct, array_like=True):
    """Usage that reached a task after it had ended. More fields are stored after it."""

    spend: Spend


class _UsageNotice(msgspec.Struct):
    """Usage that had yet to be added to the task with this number."""

    number: int
    spend: Spend


class _Leftovers(msgspec.Struct):
    """The fact in which the migration has listed the tasks that hold their own caps, and the notices with usage."""

    capped: list[int]
    notices: list[_UsageNotice]


class Upgrade:
    """Converts the listed tasks in one commit, before any of them can start a child."""

    def __init__(self, table: TaskTable, book: Book) -> None:
        self._table = table
        self._book = book

    def recover(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Query what the migrations have listed, if anything. The answers come in the order of the queries."""
        for *key, value in facts:
            if tuple(key) == _FACT:
                self._query_unfinished(value, actions_in(facts))
        for *key, value in facts:
            if tuple(key) == _LEFTOVERS:
                self._query_leftovers(msgspec.convert(value, _Leftovers))

    def _query_unfinished(self, task_ids: list[int], actions: dict[int, Lineage]) -> None:
        """Query the unfinished functions and their children, and the totals of their child batches."""
        table = self._table
        # Each child batch, with two answers: its subtotals of usage, and the step of its parent.
        batches: list[tuple[Batch, list[QueryResult]]] = []
        for batch in table.batches.values():
            if (parent := parent_of(batch.meta)) is not None and "started_by" not in batch.meta:
                answers: list[QueryResult] = []
                batches.append((batch, answers))
                table.ask(records_of(BY_BATCH, Subtotal.prefix(batch.id)), answers.append)
                table.ask(RecordsByKey(STEPS, (parent.step,), 0), answers.append)
        table.ask(ById(tuple(sorted(task_ids))), partial(self._convert, actions, batches))

    def _convert(
        self, actions: dict[int, Lineage], batches: list[tuple[Batch, list[QueryResult]]], listed: QueryResult
    ) -> None:
        """Convert the listed tasks and their child batches. `actions` has the lineages of the tasks of goals."""
        table = self._table
        table.commit.facts.append((*_FACT, None))
        work: list[Task | Outcome | Batch] = [
            *table.adopt(listed.tasks),
            *listed.outcomes,
            *(batch for batch, _ in batches),
        ]
        batch_answers = {batch.id: answers for batch, answers in batches}
        # A parent has a smaller id than its children, so it is converted first.
        for task_or_batch in sorted(work, key=lambda task_or_batch: task_or_batch.id):
            if isinstance(task_or_batch, Batch):
                self._convert_batch(task_or_batch, *batch_answers[task_or_batch.id])
            else:
                self._convert_task(task_or_batch, actions.get(task_or_batch.id))

    def _convert_task(self, task: Task | Outcome, goal_lineage: Lineage | None) -> None:
        """Give a task its lineage, and charge the accounts above it with the usage that its parent has not counted."""
        durable = task.body.durable
        assert durable is not None  # the migration has listed only such tasks
        lineage = goal_lineage or self._lineage_below(durable.parent)
        # `passed` is the part of its usage that the record of its parent already includes.
        self._charge(lineage.charged, _minus(task.body.spend or NOTHING, durable.passed or NOTHING))
        if isinstance(task, Task):
            task.body.lineage = lineage if lineage.above else None
            self._table.touch(task)

    def _convert_batch(self, batch: Batch, subtotals: QueryResult, steps: QueryResult) -> None:
        """Do the same for a child batch."""
        parent = parent_of(batch.meta)
        assert parent is not None  # checked when it was chosen
        lineage = self._lineage_below(parent.task)
        counted_by_parent = next((decode_step(record.value).spend for record in steps.records), None)
        self._charge(lineage.charged, _minus(total_of(subtotals), counted_by_parent or NOTHING))
        put_lineage(batch.meta, lineage)
        self._table.touch_batch(batch)

    def _lineage_below(self, parent: int) -> Lineage:
        """Return the lineage of a task's children. If the task has ended, they are cancelled, and need none."""
        task = self._table.tasks.get(parent)
        if task is None:
            return NO_LINEAGE
        lineage = self._table.lineages.below(task)
        self._table.lineages.note_child(lineage)
        return lineage

    def _query_leftovers(self, leftovers: _Leftovers) -> None:
        late: list[QueryResult] = []
        self._table.ask(records_of(_LATE, ""), late.append)
        task_ids = {*leftovers.capped, *(notice.number for notice in leftovers.notices)}
        self._table.ask(ById(tuple(sorted(task_ids))), partial(self._move_leftovers, leftovers, late))

    def _move_leftovers(self, leftovers: _Leftovers, late: list[QueryResult], listed: QueryResult) -> None:
        """Store the caps in accounts, and charge those with the usage that was stored apart."""
        table = self._table
        table.commit.facts.append((*_LEFTOVERS, None))
        tasks: list[Task | Outcome] = [*table.adopt(listed.tasks), *listed.outcomes]
        for task in tasks:
            if task.body.durable is not None and (budget := task.body.durable.budget) is not None:
                # A finished task's record cannot change, so each keeps its `budget`, which marks it as capped.
                name = encode(task.id)
                terms = storing_terms(name, Terms(budget.most / BILLION))
                table.commit.records += [terms, storing_own(name, task.body.spend or NOTHING)]
                self._book.forget(name)
        for notice in leftovers.notices:
            self._charge(self._lineage_below(notice.number).charged or [encode(notice.number)], notice.spend)
        for record in late[0].records:
            table.commit.records.append(RecordChange(_LATE, record.key, None))
            usage = msgspec.msgpack.decode(record.value, type=_LateUsage)
            self._charge([encode(int(record.key.partition("/")[0]))], usage.spend)

    def _charge(self, names: Iterable[str], spend: Spend) -> None:
        if spend != NOTHING:
            for name in names:
                self._book.charge([name], spend)
                self._book.forget(name)


def _minus(total: Spend, part: Spend) -> Spend:
    """Subtract the whole-number fields, such as tokens and cost. The other fields get their defaults."""
    amounts: dict[str, Any] = {
        name: value for name, value in msgspec.structs.asdict(total).items() if isinstance(value, int)
    }
    return Spend(**{name: value - getattr(part, name) for name, value in amounts.items()})

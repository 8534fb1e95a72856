"""Gives accounts to the durable functions that release 0.4.0 or earlier left unfinished.

Those releases kept a cap in the task's own record, and added a child's usage to its parent's record when the child
ended. What they added stays there. The rest is charged to the accounts, once.
"""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage, put_lineage
from wsaios.kernel.costs.usage import BILLION, BY_BATCH, NOTHING, Spend, Subtotal
from wsaios.kernel.functions.durable import LATE, STEPS, decode_late, decode_step, parent_of, prefix_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, QueryResult, RecordsByKey
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Batch, Outcome, Task
from wsaios.scheduler.core.dispatch.spending.account_book import Book, records_of, total_of
from wsaios.scheduler.core.goals.plans import actions_in
from wsaios.scheduler.core.state.task_table import TaskTable

_FACT: Final = ("accounts", "upgrade")
"""The fact in which the schema's migration has listed the ids of those functions and of their children."""


class Upgrade:
    """Converts the listed tasks in one commit, before any of them can start a child."""

    def __init__(self, table: TaskTable, book: Book) -> None:
        self._table = table
        self._book = book

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Query the listed tasks, if there are any, and the totals of their child batches."""
        table = self._table
        task_ids = next((value for *key, value in facts if tuple(key) == _FACT), None)
        if task_ids is None:
            return
        # Each child batch, with two answers: its subtotals of usage, and the step of its parent.
        batches: list[tuple[Batch, list[QueryResult]]] = []
        for batch in table.batches.values():
            if (parent := parent_of(batch.meta)) is not None and "started_by" not in batch.meta:
                answers: list[QueryResult] = []
                batches.append((batch, answers))
                table.ask(records_of(BY_BATCH, Subtotal.prefix(batch.id)), answers.append)
                table.ask(RecordsByKey(STEPS, (parent.step,), 0), answers.append)
        table.ask(ById(tuple(sorted(task_ids))), partial(self._convert, actions_in(facts), batches))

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
            if durable.budget is not None:
                self.adopt_budget(task)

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

    def adopt_budget(self, task: Task) -> None:
        """Move a task's cap into its account. A task that had ended is only converted here, after its replay."""
        durable = task.body.durable
        assert durable is not None  # checked by the callers
        assert durable.budget is not None
        self._table.lineages.open_account(task, durable.budget.most / BILLION)
        durable.budget = None
        # This adds nothing, but stores the task's usage so far for its new account.
        self._book.charge_own(task, NOTHING)
        self._table.touch(task)
        self._table.ask(records_of(LATE, prefix_of(task.id)), partial(self._move_late_usage, encode(task.id)))

    def _move_late_usage(self, name: str, answer: QueryResult) -> None:
        """Charge an account with the usage that was stored apart, because it was reported after its attempt."""
        for record in answer.records:
            self._table.commit.records.append(RecordChange(LATE, record.key, None))
            self._charge([name], decode_late(record.value).spend)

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

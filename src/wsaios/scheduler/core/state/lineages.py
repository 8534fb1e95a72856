"""Which work started the tasks and batches that the core holds, and what it has started itself."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from wsaios.kernel.accounts import (
    LINEAGE,
    NEEDS_PRICES,
    NO_LINEAGE,
    STARTED_WORK,
    Lineage,
    Terms,
    kind_of,
    lineage_in,
    storing_terms,
)
from wsaios.kernel.batch_definition import definition_of
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.durable_events import Subtask
from wsaios.kernel.ports.ledger import ById
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Body, Flag, Shard, Task
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.state.joins import Joins
from wsaios.scheduler.core.state.working_set import WorkingSet


def lineage_of(body: Body, batch: int, meta: Mapping[str, Any]) -> Lineage:
    """Return the lineage of a task. `meta` is the metadata of its batch, if it has one."""
    if batch:
        return lineage_in(meta).below(encode(batch, "batch"), capped=True)
    if body.lineage is None and body.step is not None:
        return Lineage((encode(body.step[0], "run"),))
    return body.lineage or NO_LINEAGE


def is_capped(body: Body) -> bool:
    """Return whether a task has a `max_cost`, from this release or from an earlier one."""
    return bool(body.flags & Flag.CAPPED) or (body.durable is not None and body.durable.budget is not None)


class Lineages:
    """Gives the lineages of tasks, and notes which work has started other work and which of that was cancelled.

    Attributes:
        joins: The tasks that have joined a subtask of other work.
        outliving: For each call that goes on after its attempt is over, the lineage of what it starts and uses.
        cancelled: The cancelled work whose descendants have yet to be cancelled, with the time of its creation.
        admitted: The shards with accounts that have got tasks, and that the accounts have yet to look at.
        run_started_work: Called with the id of a run in which a step has started other work.
        outage_in_cycle: Called with the account of a goal's cycle, below which a call has met an outage.
        adopt_budget: Called with a task that starts other work, if release 0.4.0 or earlier stored its `max_cost`.
    """

    def __init__(self, table: WorkingSet, facts: Iterable[tuple[str, str, Any]]) -> None:
        self._table = table
        self.joins = Joins(table, facts)
        self.outliving: dict[Ref, Lineage] = {}
        self.cancelled: dict[str, int] = {}
        self.admitted: set[int] = set()
        self.run_started_work: Callable[[int], None] = lambda _: None
        self.outage_in_cycle: Callable[[str], None] = lambda _: None
        self.adopt_budget: Callable[[Task], None] = lambda _: None

    def of(self, task: Task) -> Lineage:
        """Return the lineage of a task."""
        number = self._table.shards[task.shard].batch
        return lineage_of(task.body, number, self._table.batches[number].meta if number else {})

    def below(self, task: Task) -> Lineage:
        """Return the lineage of what a task starts."""
        return self.of(task).below(encode(task.id), capped=is_capped(task.body))

    def accounts_of(self, shard: Shard) -> tuple[str, ...]:
        """Return the accounts that bound a shard's tasks, apart from that of their own batch. Usually there is none."""
        if not shard.batch:
            return tuple(shard.accounts.split()) if shard.accounts else ()
        batch = self._table.batches.get(shard.batch)
        return lineage_in(batch.meta).accounts if batch is not None and LINEAGE in batch.meta else ()

    def open_account(self, task: Task, max_cost: float, *, needs_prices: bool = False) -> None:
        """Store the cap of a task."""
        task.body.flags |= Flag.CAPPED
        self._table.commit.records.append(storing_terms(encode(task.id), Terms(max_cost, needs_prices=needs_prices)))

    def copy_caps(self, batch: Batch) -> None:
        """Store the caps of a batch that has started other work. They still bind that work once the batch is gone."""
        if STARTED_WORK in batch.meta:
            definition = definition_of(batch.meta)
            needs_prices = NEEDS_PRICES in batch.meta
            terms = Terms(definition.max_cost, token_budget=definition.token_budget, needs_prices=needs_prices)
            self._table.commit.records.append(storing_terms(encode(batch.id, "batch"), terms))

    def note_child(self, lineage: Lineage) -> None:
        """Note on the parent in `lineage` that it has started other work, and on its batch or run if it has one."""
        table = self._table
        for name in lineage.above[-2:]:
            kind = kind_of(name)
            if kind == "task" and (task := table.tasks.get(decode(name))) is not None:
                if task.body.durable is not None and task.body.durable.budget is not None:
                    self.adopt_budget(task)
                if not task.body.flags & Flag.STARTED_WORK:
                    task.body.flags |= Flag.STARTED_WORK
                    table.touch(task)
            elif kind == "batch" and (batch := table.batches.get(decode(name, "batch"))) is not None:
                if STARTED_WORK not in batch.meta:
                    batch.meta[STARTED_WORK] = True
                    table.touch_batch(batch)
                    self.copy_caps(batch)
            elif kind == "run":
                self.run_started_work(decode(name, "run"))

    def note_key(self, submitter: int, kind: Subtask, number: int) -> None:
        """Note that a task has submitted the idempotency key of this task, batch or run."""
        tasks = self._table.tasks
        name = encode(number, kind)
        if submitter not in tasks or name in self.below(tasks[submitter]).above:
            return
        subtask = tasks.get(number) if kind == "task" else None
        if subtask is None or self.of(subtask).parent != encode(submitter):
            self.joins.add(submitter, name)

    def note_end(self, task: Task, state: State) -> None:
        """Note that a task which has started other work has ended."""
        if state == State.CANCELLED:
            # `Cancellations` releases its joins.
            self.cancelled[encode(task.id)] = task.body.accepted_us
        elif self.joins:
            if state == State.SUCCEEDED:
                self._keep_as_follow_ups(self.joins.joined_by(encode(task.id)))
            self.joins.release(encode(task.id))

    def _keep_as_follow_ups(self, joined: list[str]) -> None:
        table = self._table
        numbers = {decode(work) for work in joined if kind_of(work) == "task"}
        self._flag_follow_ups(table.tasks[number] for number in sorted(numbers) if number in table.tasks)
        if stored := sorted(number for number in numbers if number not in table.tasks):
            table.ask(ById(tuple(stored)), lambda answer: self._flag_follow_ups(table.adopt(answer.tasks)))

    def _flag_follow_ups(self, tasks: Iterable[Task]) -> None:
        for task in tasks:
            if task.body.lineage is not None and not task.body.flags & Flag.FOLLOW_UP:
                task.body.flags |= Flag.FOLLOW_UP
                self._table.touch(task)

    def note_outage(self, task: Task) -> None:
        """Note that an attempt of a task has failed because a service was down or overloaded."""
        above = self.of(task).above
        if len(above) > 1 and kind_of(above[0]) == "goal":
            self.outage_in_cycle(above[1])

    def note_outliving(self, task: Task) -> None:
        """Note that the current attempt of a task is about to end, although its call may go on."""
        if self._table.executor.slots.reservation((task.id, task.fence)) is not None:
            task.body.flags |= Flag.OUTLIVED
            self.outliving[task.id, task.fence] = self.below(task)

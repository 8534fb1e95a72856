"""The concurrency keys of durable functions that are in the middle of their work, but have no running call.

Such a function waits for a retry that will reuse its stored steps, or is suspended while it waits for children.
"""

from collections.abc import Iterable
from typing import Any, Final

from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.core.state.table_listener import TableListener
from wsaios.scheduler.core.state.working_set import WorkingSet

WAITING_STATES: Final = (State.PENDING, State.RETRYING)
_HELD_KEYS: Final = "held_keys"
"""The fact component that has, by task id, the key and the task's concurrency limit."""


class HeldKeys:
    """Holds a task's key for as long as the task is in one of `WAITING_STATES`.

    A task that becomes ready has its old place in the queue, so it takes the key again before any later task.

    Attributes:
        by_task: The key and the concurrency limit of each such task.
    """

    def __init__(self, table: WorkingSet, facts: Iterable[tuple[str, str, Any]], listener: TableListener) -> None:
        self._table = table
        self._listener = listener
        self.by_task: dict[int, tuple[str, int]] = {}
        for component, task_id, value in facts:
            if component == _HELD_KEYS:
                self._take(int(task_id), *value)

    def recover(self) -> None:
        """Release the keys of the tasks that have gone on or ended without their facts being removed."""
        task_ids = tuple(sorted(self.by_task))

        def on_loaded(answer: QueryResult) -> None:
            waiting = {task.id for task in answer.tasks if task.state in WAITING_STATES}
            for task_id in task_ids:
                if task_id not in waiting:
                    self.release(task_id)

        if task_ids:
            self._table.ask(ById(task_ids), on_loaded)

    def note_failure(self, task: Task, reservation: Reservation | None) -> None:
        """Hold the key of a function whose attempt has failed, if its retry will continue after stored steps."""
        durable = task.body.durable
        # `stored_stage` identifies a stage by how many follow it. Steps stored by an earlier stage do not count.
        has_steps = durable is not None and durable.stored_stage == len(task.body.then)
        if not (has_steps and task.state == State.RETRYING and reservation and reservation.shard.concurrency_key):
            return
        spec = self._table.executor.handlers.get(reservation.shard.handler)
        if spec is not None and spec.keep_slot is not False:
            self.hold(task.id, reservation.shard.concurrency_key, reservation.options.concurrency_limit)

    def hold(self, task_id: int, key: str, limit: int) -> None:
        """Hold a key for a task."""
        self.release(task_id)
        self._take(task_id, key, limit)
        self._table.commit.facts.append((_HELD_KEYS, str(task_id), [key, limit]))

    def release(self, task_id: int) -> None:
        """Release a task's key, if one is held for it."""
        if (held := self.by_task.pop(task_id, None)) is not None:
            key, limit = held
            self._table.executor.slots.give_up_key(key, limit)
            self._table.commit.facts.append((_HELD_KEYS, str(task_id), None))
            self._listener.key_freed(key)

    def _take(self, task_id: int, key: str, limit: int) -> None:
        self.by_task[task_id] = key, limit
        self._table.executor.slots.hold_key(key, limit)

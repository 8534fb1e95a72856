"""Warn when a task starts with a concurrency key that another has given up in the middle of its work."""

from typing import Final

from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.task import MODEL, Shard, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.core.state.lineages import Lineages
from wsaios.scheduler.core.state.working_set import WorkingSet

_OVERLAP_WARNING: Final = (
    "a task has started while another with the same concurrency key waits for a call of another handler. To run "
    "them one after another, give the tasks an order_key; to silence this, set keep_slot=False on the handler"
)


class ReleasedKeys:
    """Tracks the tasks that have released their concurrency keys for children. Each handler gets one warning."""

    def __init__(self, table: WorkingSet, lineages: Lineages) -> None:
        self._table = table
        self._lineages = lineages
        self._key_by_task: dict[int, str] = {}
        self._released_by_key: dict[str, dict[int, Reservation]] = {}
        self._warned_handlers: set[str] = set()

    def add(self, task: Task, reservation: Reservation) -> None:
        """Record that a task waits without its key, unless its user needs no warning.

        That is so if the handler sets `keep_slot` to False, or if the task has an order key (`body.turn`), which keeps
        the tasks in order anyway.
        """
        shard = reservation.shard
        spec = self._table.executor.handlers.get(shard.handler)
        if spec is None or shard.handler in self._warned_handlers:
            return
        if spec.keep_slot is not False and task.body.turn is None:
            self._key_by_task[task.id] = shard.concurrency_key
            self._released_by_key.setdefault(shard.concurrency_key, {})[task.id] = reservation

    def discard(self, task_id: int) -> None:
        """Forget a task that has its key again, or has ended."""
        if (key := self._key_by_task.pop(task_id, None)) is not None:
            del self._released_by_key[key][task_id]
            if not self._released_by_key[key]:
                del self._released_by_key[key]

    def note_start(self, task: Task, shard: Shard, concurrency_limit: int) -> None:
        """Warn if a task that has just taken its key could do so only because others have given it up."""
        self.discard(task.id)
        waiting = self._released_by_key.get(shard.concurrency_key)
        if not waiting or shard.handler.startswith(MODEL):
            return
        # A task gives up its key so that the work which it starts can have it.
        ancestors = self._lineages.of(task).above
        overtaken = [
            reservation
            for task_id, reservation in waiting.items()
            if not _still_holds_key(reservation) and not (ancestors and encode(task_id) in ancestors)
        ]
        # If the key has room for all of them too, this task would have started anyway.
        if self._table.executor.slots.key_room(shard.concurrency_key, concurrency_limit) < len(overtaken):
            for reservation in overtaken:
                self._warn(reservation.shard.handler)

    def _warn(self, handler: str) -> None:
        if handler not in self._warned_handlers:
            self._warned_handlers.add(handler)
            self._table.warn(_OVERLAP_WARNING, handler=handler)


def _still_holds_key(reservation: Reservation) -> bool:
    """Return whether a call that is suspended or has timed out has yet to return."""
    return bool(reservation.key and reservation.unfinished)

"""Warn when a task starts with a concurrency key that another gave up to wait for a model."""

from typing import Final

from wsaios.kernel.task import MODEL, Shard, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.core.state.working_set import WorkingSet

_OVERLAP: Final = (
    "a task has started while another with the same concurrency key waits for a model; set keep_slot=True on the "
    "handler to keep the key during that wait, or keep_slot=False to silence this"
)


class ReleasedKeys:
    """The waiting tasks of handlers that have not set `keep_slot`. Each handler gets one warning."""

    def __init__(self, table: WorkingSet) -> None:
        self._table = table
        self._keys: dict[int, str] = {}
        self._waiting: dict[str, dict[int, Reservation]] = {}
        """By key, the last reservation of each task that has given it up."""
        self._warned: set[str] = set()

    def add(self, task_id: int, reservation: Reservation) -> None:
        """Record that a task waits for a model without its key."""
        shard = reservation.shard
        spec = self._table.executor.handlers.get(shard.handler)
        if spec is not None and spec.keep_slot is None and shard.handler not in self._warned:
            self._keys[task_id] = shard.concurrency_key
            self._waiting.setdefault(shard.concurrency_key, {})[task_id] = reservation

    def discard(self, task_id: int) -> None:
        """Forget a task that has its key again, or has ended."""
        if (key := self._keys.pop(task_id, None)) is not None:
            del self._waiting[key][task_id]
            if not self._waiting[key]:
                del self._waiting[key]

    def note_start(self, task: Task, shard: Shard, concurrency_limit: int) -> None:
        """Warn if a task that has just taken its key could do so only because others have given it up."""
        self.discard(task.id)
        waiting = self._waiting.get(shard.concurrency_key)
        if not waiting or shard.handler.startswith(MODEL):
            return
        # A suspended call holds its key until it has returned.
        handlers = [call.shard.handler for call in waiting.values() if not (call.key and call.left)]
        if self._table.executor.slots.key_room(shard.concurrency_key, concurrency_limit) < len(handlers):
            for handler in sorted(set(handlers) - self._warned):
                self._warned.add(handler)
                self._table.warn(_OVERLAP, handler=handler)

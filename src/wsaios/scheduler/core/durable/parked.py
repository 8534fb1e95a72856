"""The concurrency keys of the calls that wait in memory for a child."""

from wsaios.kernel.ports.durable_events import Park
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.state.task_table import TaskTable


class ParkedCalls:
    """Releases the key of a parked call, and gives it back before any task that has not started can take it.

    Attributes:
        resuming: The requests of the calls that wait for their keys, oldest first.
    """

    def __init__(self, table: TaskTable, store: Store) -> None:
        self._table = table
        self._store = store
        self.resuming: list[Park] = []

    def change(self, event: Park) -> None:
        """Park a call, or queue it for its key."""
        table = self._table
        slots = self._table.executor.slots
        reservation = slots.reservation((event.task, event.fence))
        if self._store.running(event.task, event.fence) is None:
            table.reply(event.token)
        elif event.back:
            self.resuming.append(event)
            table.active.functions = True
        elif reservation is None or reservation.options.resources:
            # Only a suspension releases resources, which the child may need.
            table.reply(event.token, value=False)
        else:
            if key := slots.release_key(reservation):
                table.listener.key_freed(key)
            table.reply(event.token, value=True)

    def resume(self) -> None:
        """Answer the calls whose keys have room, and those whose attempts are over."""
        table = self._table
        slots = self._table.executor.slots
        resuming = self.resuming
        self.resuming = []
        for event in resuming:
            reservation = slots.reservation((event.task, event.fence))
            if self._store.running(event.task, event.fence) is None:
                table.reply(event.token)
            elif reservation is None or slots.retake_key(reservation):
                table.reply(event.token, value=True)
            else:
                self.resuming.append(event)

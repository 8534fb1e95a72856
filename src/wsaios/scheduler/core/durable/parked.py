"""The concurrency keys of parked calls: durable functions that stay in memory while they wait for a child.

A parked call normally releases its key. It keeps the key while it waits for the models that the event lists in
`kept_for`, unless one of those needs the same key.
"""

from collections.abc import Sequence

from wsaios.kernel.functions.durable import ModelWait
from wsaios.kernel.ports.durable_events import Park, Suspend
from wsaios.kernel.tasks.task import MODEL, HandlerSpec, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.durable.watchers import Watchers
from wsaios.scheduler.core.state.task_table import TaskTable


class ParkedCallKeys:
    """Releases the key of a parked call, and gives it back before any task that has not started can take it.

    Attributes:
        resuming: The requests of the calls that wait for their keys, oldest first.
    """

    def __init__(self, table: TaskTable, store: Store, watchers: Watchers) -> None:
        self._watchers = watchers
        self._table = table
        self._store = store
        self.resuming: list[Park] = []

    def change(self, event: Park) -> None:
        """Park a call. If `event.back` is set, queue the call to take its concurrency key again instead.

        The reply is True if the call may go on in memory, False if it must be suspended, and None if its attempt is
        over.
        """
        table = self._table
        slots = self._table.executor.slots
        reservation = slots.reservation((event.task, event.fence))
        if self._store.running_task(event.task, event.fence) is None:
            table.reply(event.token)
        elif event.back:
            self.resuming.append(event)
            table.active.functions = True
        elif reservation is None or self._must_release_resources(reservation, event.kept_for):
            # Only a suspension releases resources, which the child may need.
            table.reply(event.token, value=False)
        else:
            if self._must_release_key(reservation, event.kept_for) and (key := slots.release_key(reservation)):
                self.note_released_key(table.tasks[event.task], reservation)
                table.listener.key_freed(key)
            table.reply(event.token, value=True)

    def resume(self) -> None:
        """Give waiting calls their concurrency keys back where there is room. Dismiss those whose attempts are over."""
        table = self._table
        slots = self._table.executor.slots
        resuming = self.resuming
        self.resuming = []
        for event in resuming:
            reservation = slots.reservation((event.task, event.fence))
            if self._store.running_task(event.task, event.fence) is None:
                table.reply(event.token)
            elif reservation is None or slots.retake_key(reservation):
                table.released_keys.discard(event.task)
                table.reply(event.token, value=True)
            else:
                self.resuming.append(event)

    def keeps_turn(self, event: Suspend) -> bool:
        """Return whether a suspended call should be ready again at once, so that no later task takes its key first.

        That is so for a call with `keep_slot` that is suspended only because its worker stops.
        """
        reservation = self._table.executor.slots.reservation((event.task, event.fence))
        if reservation is None or not _keeps_slot(event.kept_for):
            return False
        return not self._must_release_resources(reservation, event.kept_for)

    def note_suspended(self, task: Task, reservation: Reservation, event: Suspend) -> None:
        """Hold the key of a task that is being suspended, if it waits only for models."""
        if reservation.key and not self._must_release_key(reservation, event.kept_for) and not self.keeps_turn(event):
            self._table.held_keys.hold(task.id, reservation.key, reservation.options.concurrency_limit)

    def note_released_key(self, task: Task, reservation: Reservation) -> None:
        """Record that a task gives up its key, if it does so to wait for a child that is no model."""
        waits = [watcher.request.wait for watcher in self._watchers.of(task.id).values()]
        children = [wait.subject for wait in waits if wait.kind in {"call", "call_many"}]
        if reservation.shard.concurrency_key and not all(child.startswith(MODEL) for child in children):
            self._table.released_keys.add(task, reservation)

    def _must_release_key(self, reservation: Reservation, models: Sequence[ModelWait]) -> bool:
        """Return whether a call must release its concurrency key.

        It keeps the key only while it waits for `models`, and none of them needs that key.
        """
        keys = {model.concurrency_key or self._spec_of(model).calls.get("concurrency_key") for model in models}
        return not models or reservation.key in keys

    def _must_release_resources(self, reservation: Reservation, models: Sequence[ModelWait]) -> bool:
        """Return whether a call must release its resources.

        It keeps them only while it waits for `models` with `keep_slot`, and none of those needs the same resources.
        """
        held = {unit for unit, _ in reservation.options.resources}
        if not _keeps_slot(models):
            return bool(held)
        return any(not held.isdisjoint(self._resources_of(model)) for model in models)

    def _resources_of(self, model: ModelWait) -> Sequence[str]:
        if model.resources is not None:
            return model.resources
        return [unit for unit, _ in self._spec_of(model).options.resources or ()]

    def _spec_of(self, model: ModelWait) -> HandlerSpec:
        return self._table.executor.handlers.get(model.handler) or HandlerSpec(model.handler, "")


def _keeps_slot(models: Sequence[ModelWait]) -> bool:
    return any(model.keeps_slot for model in models)

"""The concurrency keys of parked calls: durable functions that stay in memory while they wait for a child.

A parked call keeps its key while it waits for the models that the event lists in `kept_for`, unless one of those needs
the same key. `KeptKeys` decides for other children.
"""

from collections.abc import Sequence

from wsaios.kernel.functions.durable import ModelWait
from wsaios.kernel.ports.durable_events import Park, Suspend
from wsaios.kernel.tasks.task import HandlerSpec, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.core.durable.kept_keys import KeptKeys
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.durable.watchers import Watchers
from wsaios.scheduler.core.state.task_table import TaskTable


class ParkedCallKeys:
    """Releases the key of a parked call if it must, and gives it back before any later task can take it.

    Attributes:
        resuming: The requests of the calls that wait for their keys, oldest first.
    """

    def __init__(self, table: TaskTable, store: Store, watchers: Watchers, kept_keys: KeptKeys) -> None:
        self._kept_keys = kept_keys
        self._watchers = watchers
        self._table = table
        self._store = store
        self._parked: dict[int, Reservation] = {}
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
            self.forget(event.task)
            self.resuming.append(event)
            table.active.functions = True
        elif reservation is None or self._must_release_resources(reservation, event.kept_for):
            # Only a suspension releases resources, which the child may need.
            table.reply(event.token, value=False)
        else:
            if reservation.key:
                self._parked[event.task] = reservation
            # Without an open child, the last one has just ended, and the call is about to go on.
            if self._waits_for_child(event.task) and self._must_release_key(event.task, reservation, event.kept_for):
                self._release(event.task)
            table.reply(event.token, value=True)

    def forget(self, task_id: int) -> None:
        """Note that a task's call is no longer parked."""
        self._parked.pop(task_id, None)

    def release_needed(self) -> bool:
        """Release the keys that waiting functions may no longer keep, and return whether there may have been any."""
        parents = self._kept_keys.parents_to_release()
        for task_id in parents:
            self._release(task_id)
            self._table.held_keys.release(task_id)
        return bool(parents)

    def _release(self, task_id: int) -> None:
        slots = self._table.executor.slots
        reservation = self._parked.pop(task_id, None)
        task = self._table.tasks.get(task_id)
        # The attempt that was parked may be over.
        if reservation is None or task is None or slots.reservation((task_id, task.fence)) is not reservation:
            return
        if key := slots.release_key(reservation):
            self._table.listener.key_freed(key)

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
        """Hold the key of a task that is being suspended, if it may keep that."""
        self.forget(task.id)
        may_keep = self._waits_for_child(task.id) and not self._must_release_key(task.id, reservation, event.kept_for)
        if reservation.key and may_keep and not self.keeps_turn(event):
            self._table.held_keys.hold(task.id, reservation.key, reservation.options.concurrency_limit)

    def _waits_for_child(self, task_id: int) -> bool:
        waits = (watcher.request.wait for watcher in self._watchers.of(task_id).values())
        return any(wait.kind in {"call", "call_many"} for wait in waits)

    def _must_release_key(self, task_id: int, reservation: Reservation, models: Sequence[ModelWait]) -> bool:
        """Return whether a call that waits for children must release its key. `models` is empty unless all are."""
        if not models:
            return not self._kept_keys.may_keep(task_id)
        keys = {model.concurrency_key or self._spec_of(model).calls.get("concurrency_key") for model in models}
        return reservation.key in keys or self._kept_keys.must_release(task_id)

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

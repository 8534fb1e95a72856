"""Calls that stopped at a checkpoint and keep what a better task waits for go on from the place of that one."""

from wsaios.components.executor.reservation import Reservation
from wsaios.components.executor.values import Ref
from wsaios.kernel.task import Shard, Task
from wsaios.scheduler.core.state.task_table import TaskTable

Place = tuple[int, int, str]
"""The place of a task that waits, its class of work, and its tenant."""


class PriorityInheritance:
    """Otherwise it would wait for all that stand between the two, however good it is.

    Of several that hold the same one is lifted at a time: one place is enough. Source: priority inheritance, Sha,
    Rajkumar and Lehoczky (1990), https://doi.org/10.1109/12.57058
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def run(self) -> None:
        """Look at all that rest and all that wait for a limit or a concurrency key."""
        executor, wanted = self._table.executor, self._wanted()
        yields = executor.yields
        for ref in list(yields.lifted):
            kept = self._keeps(executor.slots.reservation(ref))
            if not any(wanted[thing][0] < yields.lifted[ref] for thing in kept if thing in wanted):
                yields.let_down(ref)
            elif ref not in executor.suspended:
                # It is on its way to give this back.
                for thing in kept:
                    wanted.pop(thing, None)
        for thing, (_, ref) in self._kept().items() if wanted else ():
            reservation = executor.slots.reservation(ref)
            if (
                thing in wanted
                and reservation is not None
                and reservation.turn is not None
                and wanted[thing][0] < reservation.turn.key
            ):
                yields.lift(ref, *wanted[thing])

    def _wanted(self) -> dict[object, Place]:
        """The best tasks that wait, by limit or concurrency key."""
        table, executor, found = self._table, self._table.executor, dict[object, Place]()
        for window in executor.windows.values():
            thing: object = None
            if window.parked == "limit":
                thing = executor.arbiter.lacks(window, table.now_us)
            elif window.parked in {"", "key"}:
                # One that found no slot yet has not been looked at.
                thing = window.shard.concurrency_key or None
            head = window.head() if thing is not None else None
            if head is None or (thing == window.shard.concurrency_key and self._fits(window.shard, head)):
                continue
            place = head.key, window.shard.grade, window.shard.tenant
            found[thing] = min(place, found.get(thing, place))
        return found

    def _fits(self, shard: Shard, head: Task) -> bool:
        """Whether there is a place under its concurrency key."""
        executor = self._table.executor
        return (
            executor.slots.key_room(shard.concurrency_key, executor.options(head, shard.handler).concurrency_limit) > 0
        )

    def _keeps(self, reservation: Reservation | None) -> tuple[object, ...]:
        """What a call holds of limits, and its concurrency key."""
        return (
            ()
            if reservation is None
            else (reservation.key, *self._table.executor.slots.limiters.of(reservation.shard, reservation.lane))
        )

    def _kept(self) -> dict[object, tuple[int, Ref]]:
        """Of those that rest the first that holds something, by limit or concurrency key."""
        slots, found = self._table.executor.slots, dict[object, tuple[int, Ref]]()
        for ref in self._table.executor.suspended.refs():
            reservation = slots.reservation(ref)
            if reservation is not None and reservation.turn is not None:
                each = reservation.turn.key, ref
                for thing in self._keeps(reservation):
                    found[thing] = min(each, found.get(thing, each))
        return found

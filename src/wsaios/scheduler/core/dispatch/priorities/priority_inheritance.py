"""Priority inheritance for suspended calls.

A *suspended* call has given up its slot at a checkpoint, but still holds its share of limits and its concurrency key.

If a waiting task needs a limit or a concurrency key that a suspended call holds, and the task ranks before the call,
the call takes the task's sort key.
"""

from typing import NamedTuple

from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Shard, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.state.task_table import TaskTable


class Rank(NamedTuple):
    """The place of a waiting task in the order. A lower `sort_key` runs first."""

    sort_key: int
    priority_class: int
    tenant: str


class PriorityInheritance:
    """Raises the priority of suspended calls that hold a limit or a concurrency key needed by an earlier task.

    Without this, the waiting task would also wait for every task ordered between the two. If several calls hold the
    same resource, only one is raised at a time, since one release is enough. Source: Sha, Rajkumar and Lehoczky (1990),
    https://doi.org/10.1109/12.57058
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table

    def run(self) -> None:
        """Raise or restore the priorities of calls, according to the tasks that wait for limits and keys."""
        waiters = self._first_waiters()
        self._restore_priorities(waiters)
        if waiters:
            self._raise_priorities(waiters)

    def _restore_priorities(self, waiters: dict[object, Rank]) -> None:
        """Restore each raised call that no earlier task waits for any more.

        A raised call that is running again will soon release its limits and its key. Those are therefore removed from
        `waiters`, so that no other call is raised for them.
        """
        executor = self._table.executor
        for ref, own_sort_key in list(executor.yields.lifted.items()):
            held = self._held_by(executor.slots.reservation(ref))
            if not any(waiters[resource].sort_key < own_sort_key for resource in held if resource in waiters):
                executor.yields.unlift(ref)
            elif ref not in executor.suspended:
                for resource in held:
                    waiters.pop(resource, None)

    def _raise_priorities(self, waiters: dict[object, Rank]) -> None:
        """Give the first suspended holder of each resource the rank of its first waiter, if that is earlier."""
        executor = self._table.executor
        for resource, (_, ref) in self._first_holders().items():
            reservation = executor.slots.reservation(ref)
            if resource not in waiters or reservation is None or reservation.yield_state is None:
                continue
            if waiters[resource].sort_key < reservation.yield_state.key:
                executor.yields.lift(ref, *waiters[resource])

    def _first_waiters(self) -> dict[object, Rank]:
        """Return the rank of the first waiting task for each limiter and concurrency key."""
        table = self._table
        executor = self._table.executor
        ranks = dict[object, Rank]()
        for window in executor.windows.values():
            resource: object = None
            if window.parked is Parked.LIMIT:
                resource = executor.arbiter.exhausted_limit(window, table.now_us)
            elif window.parked in {None, Parked.CONCURRENCY_KEY}:
                # A window that has not been offered a slot yet is not parked, but may still need its key.
                resource = window.shard.concurrency_key or None
            head = window.head() if resource is not None else None
            if head is None or (resource == window.shard.concurrency_key and self._key_has_room(window.shard, head)):
                continue
            rank = Rank(head.key, window.shard.priority_class, window.shard.tenant)
            ranks[resource] = min(rank, ranks.get(resource, rank))
        return ranks

    def _key_has_room(self, shard: Shard, head: Task) -> bool:
        """Return whether the task's concurrency key has free capacity."""
        executor = self._table.executor
        limit = executor.options(head, shard.handler).concurrency_limit
        return executor.slots.key_room(shard.concurrency_key, limit) > 0

    def _held_by(self, reservation: Reservation | None) -> tuple[object, ...]:
        """Return the concurrency key and the limiters that a call holds."""
        if reservation is None:
            return ()
        return reservation.key, *self._table.executor.slots.limiters.of(reservation.shard, reservation.lane)

    def _first_holders(self) -> dict[object, tuple[int, Ref]]:
        """Return, for each limiter and concurrency key, the sort key and attempt of its first suspended holder."""
        slots = self._table.executor.slots
        holders = dict[object, tuple[int, Ref]]()
        for ref in self._table.executor.suspended.refs():
            reservation = slots.reservation(ref)
            if reservation is not None and reservation.yield_state is not None:
                holder = reservation.yield_state.key, ref
                for resource in self._held_by(reservation):
                    holders[resource] = min(holder, holders.get(resource, holder))
        return holders

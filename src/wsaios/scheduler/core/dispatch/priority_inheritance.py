"""Priority inheritance for suspended calls.

If a waiting task needs a limit or a concurrency key that a suspended call holds, and the task ranks before the call,
the call takes the task's sort key.
"""

from wsaios.kernel.parked import Parked
from wsaios.kernel.task import Shard, Task
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.state.task_table import TaskTable

Rank = tuple[int, int, str]
"""The sort key, priority class and tenant of a waiting task."""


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
        executor = self._table.executor
        wanted = self._wanted()
        yields = executor.yields
        for ref in list(yields.lifted):
            held = self._held_by(executor.slots.reservation(ref))
            if not any(wanted[resource][0] < yields.lifted[ref] for resource in held if resource in wanted):
                yields.unlift(ref)
            elif ref not in executor.suspended:
                # This call is already running and will release these.
                for resource in held:
                    wanted.pop(resource, None)
        for resource, (_, ref) in self._holders().items() if wanted else ():
            reservation = executor.slots.reservation(ref)
            if (
                resource in wanted
                and reservation is not None
                and reservation.turn is not None
                and wanted[resource][0] < reservation.turn.key
            ):
                yields.lift(ref, *wanted[resource])

    def _wanted(self) -> dict[object, Rank]:
        """Return the rank of the first waiting task for each limiter and concurrency key."""
        table = self._table
        executor = self._table.executor
        ranks = dict[object, Rank]()
        for window in executor.windows.values():
            resource: object = None
            if window.parked is Parked.LIMIT:
                resource = executor.arbiter.lacks(window, table.now_us)
            elif window.parked in {None, Parked.CONCURRENCY_KEY}:
                # A window that has not been offered a slot yet is not parked, but may still need its key.
                resource = window.shard.concurrency_key or None
            head = window.head() if resource is not None else None
            if head is None or (resource == window.shard.concurrency_key and self._fits(window.shard, head)):
                continue
            rank = head.key, window.shard.priority_class, window.shard.tenant
            ranks[resource] = min(rank, ranks.get(resource, rank))
        return ranks

    def _fits(self, shard: Shard, head: Task) -> bool:
        """Return whether the task's concurrency key has free capacity."""
        executor = self._table.executor
        return (
            executor.slots.key_room(shard.concurrency_key, executor.options(head, shard.handler).concurrency_limit) > 0
        )

    def _held_by(self, reservation: Reservation | None) -> tuple[object, ...]:
        """Return the concurrency key and the limiters that a call holds."""
        return (
            ()
            if reservation is None
            else (reservation.key, *self._table.executor.slots.limiters.of(reservation.shard, reservation.lane))
        )

    def _holders(self) -> dict[object, tuple[int, Ref]]:
        """Return, for each limiter and concurrency key, the first suspended call that holds it."""
        slots = self._table.executor.slots
        holders = dict[object, tuple[int, Ref]]()
        for ref in self._table.executor.suspended.refs():
            reservation = slots.reservation(ref)
            if reservation is not None and reservation.turn is not None:
                holder = reservation.turn.key, ref
                for resource in self._held_by(reservation):
                    holders[resource] = min(holder, holders.get(resource, holder))
        return holders

"""The queue of suspended calls: those that stopped at a checkpoint and wait for a slot to resume."""

from collections.abc import Callable
from heapq import heappop, heappush

from wsaios.scheduler.components.executor.values import Ref, SuspendedCall


class SuspendedCalls:
    """Heaps of suspended calls by lane, priority class and tenant ("" without fair sharing).

    Deletion is lazy: a removed call's entry stays until it reaches the top of its heap.
    """

    def __init__(self) -> None:
        self._lanes: dict[str, dict[tuple[int, str], list[SuspendedCall]]] = {}
        self._current: dict[Ref, SuspendedCall] = {}

    def __len__(self) -> int:
        return len(self._current)

    def __contains__(self, ref: Ref) -> bool:
        return ref in self._current

    def lanes(self) -> list[str]:
        """Return the lanes that have suspended calls."""
        return [lane for lane, groups in self._lanes.items() if any(groups.values())]

    def add(self, lane: str, priority_class: int, tenant: str, call: SuspendedCall) -> None:
        """Add a suspended call, or update its position."""
        self._current[call.ref] = call
        heappush(self._lanes.setdefault(lane, {}).setdefault((priority_class, tenant), []), call)

    def leave(self, ref: Ref) -> bool:
        """Remove a call that resumed or finished; return whether it was suspended."""
        return self._current.pop(ref, None) is not None

    def firsts(
        self, lane: str, room: Callable[[int], int] | None = None, counter_of: Callable[[str], float] | None = None
    ) -> dict[int, SuspendedCall]:
        """Return the next call to resume in each priority class.

        Args:
            lane: The lane.
            room: Returns how many slots a class may take now. Classes with none are left out.
            counter_of: Returns a tenant's fair-share counter. The tenant with the smallest goes first.
        """
        firsts: dict[int, tuple[float, SuspendedCall]] = {}
        groups = self._lanes.get(lane, {})
        for (priority_class, tenant), heap in list(groups.items()):
            while heap and self._current.get(heap[0].ref) is not heap[0]:
                heappop(heap)
            if not heap:
                del groups[priority_class, tenant]
            elif room is None or room(priority_class) > 0:
                candidate = (0.0 if counter_of is None else counter_of(tenant), heap[0])
                firsts[priority_class] = min(candidate, firsts.get(priority_class, candidate))
        return {priority_class: call for priority_class, (_, call) in firsts.items()}

    def best(
        self, lane: str, room: Callable[[int], int] | None = None, counter_of: Callable[[str], float] | None = None
    ) -> SuspendedCall | None:
        """Return the next call to resume, or None. Between priority classes the smallest position wins."""
        return min(self.firsts(lane, room, counter_of).values(), default=None)

    def refs(self) -> list[Ref]:
        """Return the refs of all suspended calls."""
        return list(self._current)

"""The order in which goals start cycles when their lane has fewer slots than they need."""

from collections.abc import Callable, Collection, Iterator
from typing import Final

from wsaios.kernel.goals.goal import Goal
from wsaios.kernel.tasks.task import clamp_priority

_MIN_CHARGE_S: Final = 0.001


class Shares:
    """Divides each lane's time between goals in proportion to `share_of`, so that none starves.

    The goal that has used the least time per share goes next. A goal cannot save up time by being idle. This is
    start-time fair queueing (Goyal, Vin and Cheng, 1996).

    Attributes:
        waiting: By id, each goal whose next cycle is due, with its lane.
    """

    def __init__(self) -> None:
        self.waiting: dict[str, tuple[Goal, str]] = {}
        # By lane, the goals whose cycles occupy it.
        self._goals_by_lane: dict[str, dict[str, None]] = {}
        self._time_per_share: dict[str, float] = {}
        # By lane, the highest time per share of any admitted goal. A goal that was idle starts from there.
        self._virtual_time: dict[str, float] = {}

    def wait(self, goal: Goal, lane: str) -> None:
        """Queue a goal whose next cycle is due."""
        self._time_per_share[goal.id] = max(self._time_per_share.get(goal.id, 0.0), self._virtual_time.get(lane, 0.0))
        self.waiting[goal.id] = goal, lane

    def admit(self, has_room: Callable[[str, Collection[str]], bool]) -> Iterator[str]:
        """Yield the goals that may start now. `has_room` takes a lane and the goals that were admitted to it."""
        full_lanes: set[str] = set()
        for goal, lane in sorted(self.waiting.values(), key=self._order):
            holders = self._goals_by_lane.setdefault(lane, {})
            if lane in full_lanes or not has_room(lane, holders):
                full_lanes.add(lane)
            else:
                del self.waiting[goal.id]
                holders[goal.id] = None
                self._virtual_time[lane] = max(self._virtual_time.get(lane, 0.0), self._time_per_share[goal.id])
                yield goal.id

    def hold(self, goal: str, lane: str) -> None:
        """Record which lane a goal's current cycle occupies. That is known only once its strategy has been chosen."""
        self.release(goal)
        self._goals_by_lane.setdefault(lane, {})[goal] = None

    def release(self, goal: str) -> None:
        """Note that a goal neither waits for a slot nor holds one."""
        self.waiting.pop(goal, None)
        for holders in self._goals_by_lane.values():
            holders.pop(goal, None)

    def charge(self, goal: Goal, seconds: float) -> None:
        """Add the run time of a cycle to the time per share that a goal has used."""
        time_per_share = max(seconds, _MIN_CHARGE_S) / share_of(goal)
        self._time_per_share[goal.id] = self._time_per_share.get(goal.id, 0.0) + time_per_share

    def forget(self, goal: str) -> None:
        """Drop a finished goal."""
        self.release(goal)
        self._time_per_share.pop(goal, None)

    def _order(self, entry: tuple[Goal, str]) -> tuple[float, int, int]:
        goal, _ = entry
        return self._time_per_share[goal.id], -goal.priority, goal.seq


def share_of(goal: Goal) -> float:
    """Return weight × (1 + priority), or weight ÷ (1 − priority) for a negative priority."""
    priority = clamp_priority(goal.priority)
    return goal.options.weight * (1 + priority if priority >= 0 else 1 / (1 - priority))

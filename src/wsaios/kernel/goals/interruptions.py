"""Decide which of a goal's interrupted cycles say nothing about their settings."""

from collections.abc import Sequence
from typing import Final

from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.space import setting_key

_SEPARATE_FAILURES: Final = 3
_Streak = dict[int, int]
"""The numbers of the cycles that failed in a row, each with how many cycles of the goal had succeeded before it."""


def excused(cycles: Sequence[Cycle]) -> set[int]:
    """Return the numbers of the cycles, given oldest first, that failed through no fault of their settings.

    Those are the interrupted cycles, unless their setting keeps failing while others succeed: three times without a
    success of its own, and with others' successes in between. The same goes for a whole strategy and for one value of
    a parameter, because a setting with real numbers is rarely tried twice.

    One such series that a success has ended was an outage after all, for example of that setting's own provider.
    """
    interrupted = {cycle.number for cycle in cycles if cycle.interruption}
    if not interrupted:
        return interrupted
    ended: dict[bytes, list[_Streak]] = {}
    ongoing: dict[bytes, _Streak] = {}
    successes = 0
    for cycle in cycles:
        if not cycle.error:
            successes += 1
            if ongoing:
                for group in _groups_of(cycle):
                    if _is_long(streak := ongoing.pop(group, {})):
                        ended.setdefault(group, []).append(streak)
        elif cycle.interruption == "outage":
            for group in _groups_of(cycle):
                ongoing.setdefault(group, {})[cycle.number] = successes
    repeated = [streak for streaks in ended.values() if len(streaks) > 1 for streak in streaks]
    return interrupted.difference(*repeated, *filter(_is_long, ongoing.values()))


def _is_long(streak: _Streak) -> bool:
    return len(set(streak.values())) >= _SEPARATE_FAILURES


def _groups_of(cycle: Cycle) -> set[bytes]:
    """Return the keys of a cycle's setting, of its strategy, and of each parameter's value."""
    parts = [cycle.params, {}, *({name: value} for name, value in cycle.params.items())]
    return {setting_key(cycle.strategy, part) for part in parts}

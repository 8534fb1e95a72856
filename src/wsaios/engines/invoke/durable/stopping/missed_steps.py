"""Tell whether a clean-up began before its replay had got back to where the function stopped."""

from collections.abc import Iterable
from itertools import accumulate
from typing import Final

from wsaios.kernel.functions.durable import StepRecord

_MAX_NAMES: Final = 10


class MissedSteps:
    """Compares the steps that a replay reaches with those of the function's earlier starts.

    A replay is cancelled at the first step without an outcome. If a deploy has added that step, the function has not
    entered the ``try`` blocks of the later ones. If a deploy has removed a step, nothing undoes that step either.
    """

    def __init__(self, stored: Iterable[StepRecord], begun: Iterable[str]) -> None:
        """`stored` are the steps with outcomes, and `begun` names those that had started but have none."""
        self._stored = [step.name for step in sorted(stored, key=lambda step: step.ended_us)]
        self._begun = sorted(begun)
        self._reached: set[str] = set()
        self._reached_normally: set[str] = set()

    def note_reached(self, name: str, *, is_cleaning_up: bool) -> None:
        """Note that the replay has reached a step."""
        self._reached.add(name)
        if not is_cleaning_up:
            self._reached_normally.add(name)

    def names(self, *, expects_begun: bool) -> tuple[str, ...]:
        """Return the first few steps that the replay has not reached, or none if it has got far enough.

        With `expects_begun`, the replay must also have got back to a step that had only begun.
        """
        stored = [name for name in self._stored if not _is_covered(name, self._reached)]
        begun = [name for name in self._begun if not _is_covered(name, self._reached)]
        # One is enough, because the first of several concurrent steps keeps the replay from reaching the others.
        got_back = any(_is_covered(name, self._reached_normally) for name in self._begun)
        return (*stored, *begun)[:_MAX_NAMES] if stored or (expects_begun and not got_back) else ()


def _is_covered(name: str, reached: set[str]) -> bool:
    """Return whether the reached steps include this one, or one that contains it."""
    return not reached.isdisjoint(accumulate(name.split("/"), "{}/{}".format))

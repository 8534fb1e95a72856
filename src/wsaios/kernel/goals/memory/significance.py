"""Tests of whether noisy scores have changed, or are past a target.

A goal repeats them after every score, so their thresholds are far stricter than those of a single test.
"""

import math
from typing import Final, NamedTuple

from wsaios.kernel.goals.memory.series import Series, Sums

_MIN_WINDOW: Final = 16
_CHANGE_ERRORS: Final = 4.5
_ROUNDING: Final = 1e-9
"""A spread below this share of the mean is rounding error, as between the equal steps of a growing total."""
_TARGET_ERRORS: Final = 3.0
_MIN_TARGET_SCORES: Final = 20
_ASSUMED_BAD_SCORES: Final = 5


class Change(NamedTuple):
    """A shift of a mean by this many standard `errors`, from the cycle `number` on."""

    errors: float
    number: int


def find_change(series: Series, start: int, provisional: int = 0) -> Change | None:
    """Return the clearest change of a series' mean since the cycle `start`, or None.

    The latest 16, 32, 64, … values are compared with the others. So are the earliest ones, which keeps an old change
    in view. Rare values are far from normal, so the standard error is widened as in Bernstein's inequality.
    The last `provisional` values are left out.
    """
    skipped = series.since(max(start, series.numbers[-provisional])) if provisional else Sums()
    whole = series.since(start).minus(skipped)
    size = whole.size
    variance = whole.variance
    mean = whole.mean
    if size < 2 * _MIN_WINDOW or math.sqrt(variance) <= _ROUNDING * abs(mean):
        return None
    tail = whole.tail

    def errors(later: int, tail: float = 0.0) -> float:
        """Return by how many standard errors the latest `later` values differ from the earlier ones."""
        earlier = size - later
        if min(earlier, later) < _MIN_WINDOW:
            return 0.0
        excess = later * (series.mean_of_latest(later, skipped) - mean)
        widening = max(0.0, excess * tail * (earlier - later) / size / 3)
        return abs(excess) / math.sqrt(variance * earlier * later / size + widening)

    windows = [_MIN_WINDOW << doublings for doublings in range((size // 2 // _MIN_WINDOW).bit_length())]
    most_errors, later = max((errors(later, tail), later) for window in windows for later in (window, size - window))
    if most_errors < _CHANGE_ERRORS:
        return None
    # The windows place the change only roughly, so move it in ever smaller steps.
    step = min(later, size - later)
    while step := step // 2:
        later = max((later, later - step, later + step), key=errors)
    return Change(most_errors, series.numbers[-later - skipped.size])


def target_margin(scores: Sums, worst: float) -> float:
    """Return how far the mean of these scores must be past a target for luck to be ruled out.

    A lucky series also has too small a variance. So the margin allows for a few further scores as bad as `worst`.
    """
    if scores.size < _MIN_TARGET_SCORES:
        return math.inf
    standard_error = math.sqrt(scores.variance / scores.size)
    return _TARGET_ERRORS * standard_error + _ASSUMED_BAD_SCORES * abs(scores.mean - worst) / scores.size

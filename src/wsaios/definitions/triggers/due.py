"""Decide which cron times fire now, including those missed since the last check."""

from typing import Final, NamedTuple

from wsaios.definitions.triggers.cron import Cron
from wsaios.kernel.workflows.trigger import LATE_US, CatchUp

_MAX_COUNTED: Final = 100
"""The maximum number of missed times to count, so that a year of missed minutes does not delay startup."""


class Due(NamedTuple):
    """The times that fire, oldest first, and the number of missed times that do not (counted up to 100)."""

    times: list[int]
    missed: int


def due(cron: Cron, after_us: int, now_us: int, catch_up: CatchUp, limit: int) -> Due:
    """Decide which times with `after_us` < time ≤ `now_us` fire.

    If the first is at most a minute late, nothing was missed and all of them fire. Otherwise `catch_up` decides:
    ``"none"`` fires those at most a minute late, ``"one"`` the latest, and ``"all"`` the latest `limit`.
    """
    late_us = now_us - LATE_US
    first = cron.after(after_us)
    if first is None or first > now_us:
        return Due([], 0)
    if first >= late_us:
        return Due(list(cron.between(after_us, now_us)), 0)
    times_us = cron.latest(after_us, now_us, max(_MAX_COUNTED, limit if catch_up == "all" else 0))
    if catch_up == "all":
        fires = times_us[-limit:]
    elif catch_up == "one":
        fires = times_us[-1:]
    else:
        fires = list(cron.between(max(after_us, late_us - 1), now_us))
    return Due(fires, max(0, len(times_us) - len(fires)))


def through_after_edit(old: Cron, new: Cron, through_us: int, now_us: int) -> int:
    """Return the time up to which an edited cron expression counts as already processed.

    The old expression was processed up to `through_us`. If none of its times is overdue, the result is `now_us`, so the
    new expression fires only for future times.

    Otherwise the overdue firing must not be lost. The result is then just before the overdue time. If the time of the
    new expression that is nearest to the overdue one lies before it, the result is just before that time instead.
    """
    owed_us = old.after(through_us)
    if owed_us is None or owed_us > now_us:
        return now_us
    next_us = new.after(owed_us - 1)
    from_us = through_us if next_us is None else max(through_us, 2 * owed_us - next_us)
    return min([owed_us, *new.latest(from_us, owed_us, 1)]) - 1

"""Convert between a backfill's period, as users write it, and the times of a schedule."""

from contextlib import suppress
from datetime import date, datetime, time, tzinfo
from itertools import islice
from typing import Final

from wsaios.definitions.triggers.cron import Cron
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.reports.views import moment

MAX_BACKFILL_TIMES: Final = 1000
_FIRST_YEAR: Final = 1971
_LONGEST_DAY_US: Final = 26 * 3_600_000_000


def times_in(cron: Cron, first: str, last: str, now_us: int) -> list[int]:
    """Return the schedule's past times from `first` to `last`, which are ISO dates or times and are both included.

    Raises:
        InvalidInput: the period is malformed, reversed or in the future, or has no times or too many.
    """
    first_us, _ = _span_us(first, cron.zone, now_us)
    _, last_us = _span_us(last, cron.zone, now_us)
    if last_us < first_us:
        raise InvalidInput("period", f"it ends at {last}, before it starts at {first}")
    times_us = list(islice(cron.between(first_us - 1, min(last_us, now_us)), MAX_BACKFILL_TIMES + 1))
    if not times_us:
        raise InvalidInput("period", f"the schedule has no past times from {first} to {last}")
    if len(times_us) > MAX_BACKFILL_TIMES:
        end, rest = (time_text(cron, at_us) for at_us in times_us[-2:])
        remedy = f"end this one at {end}, and start the next at {rest}"
        raise InvalidInput("period", f"a backfill can have at most {MAX_BACKFILL_TIMES:,} times; {remedy}")
    return times_us


def time_text(cron: Cron, at_us: int) -> str:
    """Return the text that selects exactly this scheduled time: its date, unless that date has other times too."""
    local = moment(at_us).astimezone(cron.zone)
    neighbours_us = [*cron.latest(at_us - _LONGEST_DAY_US, at_us - 1, 1), cron.after(at_us)]
    dates = {moment(other_us).astimezone(cron.zone).date() for other_us in neighbours_us if other_us is not None}
    return local.isoformat() if local.date() in dates else local.date().isoformat()


def _span_us(text: str, zone: tzinfo, now_us: int) -> tuple[int, int]:
    """Return the first and the last instant that a date or time stands for."""
    start, end = _parse(text)
    if start.year < _FIRST_YEAR:
        raise InvalidInput("period", f"{text} is before {_FIRST_YEAR}")
    start_us = _instant_us(start, zone)
    if start_us > now_us:
        raise InvalidInput("period", f"{text} is in the future")
    # When clocks go back, a local time occurs twice. When they go forward at midnight, a date ends early.
    candidates_us = [_instant_us(end.replace(fold=fold), zone) for fold in (0, 1)]
    on_date_us = [at_us for at_us in candidates_us if moment(at_us).astimezone(zone).date() == end.date()]
    return min(start_us, *candidates_us), max(on_date_us, default=min(candidates_us))


def _parse(text: str) -> tuple[datetime, datetime]:
    """Return the first and the last second of a date, or the same time twice."""
    with suppress(ValueError):
        day = date.fromisoformat(text)
        return datetime.combine(day, time.min), datetime.combine(day, time(23, 59, 59))
    try:
        at = datetime.fromisoformat(text)
    except ValueError:
        reason = f"{text!r:.80} is not a date or a time, such as 2026-03-05 or 2026-03-05T14:00"
        raise InvalidInput("period", reason) from None
    return at, at


def _instant_us(at: datetime, zone: tzinfo) -> int:
    return round(at.replace(tzinfo=at.tzinfo or zone).timestamp() * 1e6)

"""Compute when a cron expression is due, in any time zone and across clock changes.

The cronsim library parses the fields and yields matching wall-clock times. This module decides what happens when the
clock moves forward or back (docs/adr/0036):

- A fixed-time expression (five fields, and neither the minute nor the hour starts with ``*``) is due once for each
  matching wall-clock time. A skipped time is due at the moment of the change, and a repeated time at its first
  occurrence.
- Any other expression is an interval. It is due whenever the wall clock shows a matching time: never in a skipped
  period, and twice in a repeated one.
"""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Final

from cronsim import CronSim, CronSimError

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.reports.views import moment
from wsaios.kernel.workflows.trigger import Zones

_FIELDS: Final = 5
_LONGEST: Final = 200
_EPOCH: Final = datetime(1970, 1, 1)  # noqa: DTZ001  # wall-clock times are naive
_SECOND_US: Final = 1_000_000
_CHANGE_S: Final = 90_000
"""An upper bound on any clock change: 25 hours (Samoa skipped a day in 2011)."""
_LAST_S: Final = 250_000_000_000
"""Later times are not representable as dates in every time zone."""
_ALIASES: Final = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}


class Cron:
    """A cron expression in one time zone. Times are in microseconds since the epoch and fall on whole seconds."""

    def __init__(self, expression: str, zone: tzinfo) -> None:
        """Parse `expression`: five fields, six with leading seconds, or an alias such as ``@daily``.

        Raises:
            InvalidInput: the expression is malformed or never matches.
        """
        expression = _text("cron", expression, "be an expression such as '0 3 * * *'")
        self._fields = _ALIASES.get(expression.strip().lower(), expression)
        self.zone = zone
        try:
            CronSim(self._fields, _EPOCH)
        except (CronSimError, ValueError, TypeError) as error:
            raise InvalidInput("cron", f"{expression!r} is invalid: {_reason(error)}") from None
        parts = self._fields.split()
        self._fixed = len(parts) == _FIELDS and not parts[0].startswith("*") and not parts[1].startswith("*")
        if next(self._walls(0), None) is None:
            raise InvalidInput("cron", f"{expression!r} never matches any date")

    def after(self, at_us: int) -> int | None:
        """Return the first due time after `at_us`, or None if there is none within fifty years."""
        next_s = self._after(at_us // _SECOND_US)
        return None if next_s is None else next_s * _SECOND_US

    def between(self, after_us: int, upto_us: int) -> Iterator[int]:
        """Yield the due times with `after_us` < time ≤ `upto_us`."""
        next_us = self.after(after_us)
        while next_us is not None and next_us <= upto_us:
            yield next_us
            next_us = self.after(next_us)

    def latest(self, after_us: int, upto_us: int, most: int) -> list[int]:
        """Return up to `most` of the latest due times with `after_us` < time ≤ `upto_us`, oldest first."""
        back_us = 60 * _SECOND_US
        while True:
            begin_us = max(after_us, upto_us - back_us)
            times_us = list(self.between(begin_us, upto_us))
            if begin_us == after_us or len(times_us) >= most:
                return times_us[-most:] if most else []
            back_us *= 4 if not times_us else 2

    def _after(self, at_s: int) -> int | None:
        if at_s > _LAST_S:
            return None
        offset = self._offset(at_s)
        change = None if self._offset(at_s + _CHANGE_S) == offset else self._change(at_s, at_s + _CHANGE_S)
        if self._fixed:
            came = map(self._first_shown, self._walls(at_s + offset))
            return next((time_s for time_s in came if time_s > at_s), None)
        wall = next(self._walls(at_s + offset), None)
        if change is not None and (wall is None or wall - offset >= change):
            # Nothing is due before the change. Continue from the new wall-clock time, which may repeat an earlier one.
            at_s = change
            offset = self._offset(change)
            wall = next(self._walls(change + offset - 1), None)
        if wall is None:
            return None
        # For a more distant match, the clock may have changed and changed back, so the time may occur twice.
        if wall - offset <= at_s + _CHANGE_S and self._offset(wall - offset) == offset:
            return wall - offset
        shown = map(self._shown, self._walls(wall - 1))
        return next((time_s for time_s in shown if time_s is not None), None)

    def _walls(self, after_s: int) -> Iterator[int]:
        """Yield the matching wall-clock times after `after_s`, in wall-clock seconds since 1970."""
        try:
            for wall in CronSim(self._fields, _EPOCH + timedelta(seconds=after_s)):
                yield int((wall - _EPOCH).total_seconds())
        except OverflowError, ValueError:
            return

    def _offset(self, at_s: int) -> int:
        """Return the zone's UTC offset at an instant, in seconds."""
        local = moment(at_s * _SECOND_US).astimezone(self.zone)
        return int((local.utcoffset() or timedelta()).total_seconds())

    def _change(self, low_s: int, high_s: int) -> int:
        """Return the first second after `low_s` at which the UTC offset of `high_s` applies."""
        then = self._offset(high_s)
        while high_s - low_s > 1:
            middle = (low_s + high_s) // 2
            if self._offset(middle) == then:
                high_s = middle
            else:
                low_s = middle
        return high_s

    def _shown(self, wall_s: int) -> int | None:
        """Return the first instant at which the wall clock shows `wall_s`, or None if that time is skipped."""
        wall = _EPOCH + timedelta(seconds=wall_s)
        offset = wall.replace(tzinfo=self.zone).utcoffset() or timedelta()
        at_s = wall_s - int(offset.total_seconds())
        return at_s if self._offset(at_s) == int(offset.total_seconds()) else None

    def _first_shown(self, wall_s: int) -> int:
        """Return the first instant at which the wall clock shows `wall_s` or, if that time is skipped, a later time."""
        shown = self._shown(wall_s)
        if shown is not None:
            return shown
        wall = _EPOCH + timedelta(seconds=wall_s)
        before, after = (
            int((wall.replace(tzinfo=self.zone, fold=fold).utcoffset() or timedelta()).total_seconds())
            for fold in (0, 1)
        )
        # The change lies between the two instants obtained by applying the old and the new offset to the skipped time.
        return self._change(wall_s - max(before, after) - 1, wall_s - min(before, after))


def zone_of(name: str, zones: Zones) -> tzinfo:
    """Return the time zone with a name such as ``Europe/Berlin``.

    Raises:
        InvalidInput: the time zone is unknown.
    """
    name = _text("tz", name, "name a time zone such as 'Europe/Berlin'")
    if name == "UTC":
        return UTC
    try:
        return zones(name)
    except (LookupError, ValueError, OSError) as error:
        hint = "use a name such as 'Europe/Berlin', and install tzdata if the system has no time zone database"
        raise InvalidInput("tz", f"unknown time zone {name!r:.80}; {hint}") from error


def _text(field: str, value: object, must: str) -> str:
    if not isinstance(value, str) or len(value) > _LONGEST:
        raise InvalidInput(field, f"must {must}, not {value!r:.80}")
    return value


def _reason(error: Exception) -> str:
    fields = "minute hour day-of-month month day-of-week, optionally preceded by seconds"
    message = str(error)
    return f"{message[:1].lower()}{message[1:]}; the fields are {fields}"

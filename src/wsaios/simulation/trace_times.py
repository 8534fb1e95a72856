"""Parse the times of a trace: seconds, dates in the common spellings, and Excel's day numbers."""

from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from functools import cached_property
from typing import Final

from wsaios.kernel.message import option
from wsaios.simulation.trace import START_US
from wsaios.tables.formats.dates import date_parts, parse_datetime
from wsaios.tables.formats.rows import Findings

DATE_STYLES: Final = ("day-first", "month-first", "excel", "seconds")
_LATEST_S: Final = 1e10
_DAY_S: Final = 86_400
_EXCEL_EPOCH_DAYS: Final = 25_569
_EXCEL_DAYS: Final = (36_526, 55_153)  # the years 2000 to 2050
_EXCEL_DIGITS: Final = 6
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MONTHS: Final = 12


class TraceTimes:
    """Converts the times of one trace to microseconds since the epoch.

    `style` is one of `DATE_STYLES`, or None to decide from `cells`, which returns all times when needed.
    """

    def __init__(self, cells: Callable[[], Iterable[str]], style: str | None, findings: Findings) -> None:
        self._cells = cells
        self._style = style
        self._findings = findings

    def moment_us(self, text: str, unit_s: float = 1.0) -> int:
        """Parse a date and time, or a number of `unit_s` from `START_US`.

        A time without a zone is UTC, and digits beyond microseconds are truncated.

        Raises:
            ValueError: the message says what the text must be.
        """
        if is_dated(text):
            moment = self._datetime(text)
            return ((moment if moment.tzinfo else moment.replace(tzinfo=UTC)) - _EPOCH) // timedelta(microseconds=1)
        number = float(text)
        if not abs(number * unit_s) <= _LATEST_S:
            raise ValueError(f"must be seconds from -{_LATEST_S:g} to {_LATEST_S:g}, not {text!r:.80}")
        may_be_days = unit_s == 1 and self._style != "seconds" and _in_excel_range(number)
        if self._style == "excel" or (may_be_days and self._are_excel_days):
            return round((number - _EXCEL_EPOCH_DAYS) * _DAY_S * 1000) * 1000
        return START_US + round(number * unit_s * 1_000_000)

    def _datetime(self, text: str) -> datetime:
        moment = parse_datetime(text, lambda *_: self._is_day_first)
        if moment is None:
            raise ValueError(f"must be seconds or a date and time such as 2026-03-02 09:00:00, not {text!r:.80}")
        return moment

    @cached_property
    def _is_day_first(self) -> bool:
        if self._style in {"day-first", "month-first"}:
            return self._style == "day-first"
        dates = (date_parts(text) for text in self._cells())
        days = {(int(parts["first"]), int(parts["second"]), parts["year"]) for parts in dates if "first" in parts}
        day_first, month_first = (any(day[:2][index] > _MONTHS for day in days) for index in (0, 1))
        # Within a single day, both readings give the same intervals.
        if day_first == month_first and len(days) > 1:
            choices = option("dates", "day-first") + " or " + option("dates", "month-first")
            raise ValueError("the day or the month may come first; add " + choices)
        if day_first != month_first:
            self._findings.add("dates", f"dates have the {'day' if day_first else 'month'} first")
        return day_first

    @cached_property
    def _are_excel_days(self) -> bool:
        texts = [text for text in self._cells() if not is_dated(text)]
        if not all(_in_excel_range(float(text)) for text in texts):
            return False
        # Whole seconds give day numbers with many digits, which a time in seconds matches only by chance.
        has_digits = any(len(text.partition(".")[2]) > _EXCEL_DIGITS for text in texts)
        if has_digits and all(abs(float(text) * _DAY_S - round(float(text) * _DAY_S)) < 1e-4 for text in texts):  # noqa: PLR2004 - ten decimals
            self._findings.add(
                "dates", f"times such as {texts[0]} are read as Excel dates; if not, add " + option("dates", "seconds")
            )
            return True
        self._findings.add(
            "dates", f"{texts[0]} is read as seconds; if it is an Excel date, add " + option("dates", "excel")
        )
        return False


def is_dated(text: str) -> bool:
    """Return whether a time is something other than a number."""
    try:
        float(text)
    except ValueError:
        return True
    return False


def _in_excel_range(number: float) -> bool:
    return _EXCEL_DAYS[0] <= number < _EXCEL_DAYS[1]

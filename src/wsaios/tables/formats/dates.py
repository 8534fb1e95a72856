"""Dates and times as spreadsheets and people write them."""

import re
from collections.abc import Callable
from datetime import datetime
from typing import Final

_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DATES: Final = tuple(
    re.compile(rf"(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?{date}(?:(?:,? +|t)(?P<time>.+))?", re.IGNORECASE)
    for date in (
        r"(?P<year>\d{4})[-/.年](?P<month>\d\d?)[-/.月](?P<day>\d\d?)日?",
        r"(?P<day>\d\d?)\.(?P<month>\d\d?)\.(?P<year>\d{4}|\d\d)",
        r"(?P<first>\d\d?)[-/](?P<second>\d\d?)[-/](?P<year>\d{4}|\d\d)",
        r"(?P<day>\d\d?)[- ](?P<month>[a-z]{3,9})\.?[- ](?P<year>\d{4}|\d\d)",
        r"(?P<month>[a-z]{3,9})\.? (?P<day>\d\d?),? (?P<year>\d{4})",
    )
)
_TIME: Final = re.compile(
    r"(\d\d?)(:\d\d(?::\d\d(?:[.,]\d+)?)?)\s*([ap]m)?\s*(z|utc|gmt)?([-+]\d\d(?::?\d\d)?)?", re.IGNORECASE
)


def date_parts(text: str) -> dict[str, str]:
    """Return the parts of a date by name, or nothing. `first` and `second` are a day and a month in unknown order."""
    return next((match.groupdict("") for date in _DATES if (match := date.fullmatch(text))), {})


def parse_datetime(text: str, is_day_first: Callable[[int, int], bool]) -> datetime | None:
    """Return the date and time, or None if the text is not one. A year of two digits is from 2000 on.

    `is_day_first` gets the first two numbers of a date such as ``3/2/2026``, and may raise if it cannot tell.
    """
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        parts = date_parts(text)
    clock = parts and _TIME.fullmatch(parts["time"] or "0:00")
    if not parts or not clock:
        return None
    if "first" in parts:
        order = ("day", "month") if is_day_first(int(parts["first"]), int(parts["second"])) else ("month", "day")
        parts |= dict(zip(order, (parts["first"], parts["second"]), strict=True))
    hour = int(clock[1]) if clock[3] is None else int(clock[1]) % 12 + 12 * (clock[3].lower() == "pm")
    offset = clock[5] or ("Z" if clock[4] else "")
    try:
        month = int(parts["month"]) if parts["month"].isdigit() else _MONTHS.index(parts["month"][:3].lower()) + 1
        year = f"20{parts['year']}"[-4:]
        return datetime.fromisoformat(f"{year}-{month:02}-{int(parts['day']):02}T{hour:02}{clock[2]}{offset}")
    except ValueError:
        return None

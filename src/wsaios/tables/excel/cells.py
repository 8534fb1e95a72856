"""Get a workbook's cells back from their JSON values and their `Row.formats`, which a batch stores with each row."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from typing import Any, Final

from wsaios.tables.excel.number_formats import FormattedNumber, meaningful_format

TIME_FORMATS: Final = {date: "date", datetime: "datetime", time: "time", timedelta: "duration"}
"""What `Row.formats` has for each of these types. Ledgers store these names."""
_PARSERS: Final[dict[str, Callable[[Any], object]]] = {
    "date": date.fromisoformat,
    "datetime": datetime.fromisoformat,
    "time": time.fromisoformat,
    "duration": lambda seconds: timedelta(seconds=seconds),
}


def json_value(cell: object) -> object:
    """Return a date or time as ISO 8601 text, a duration as seconds, and any other cell as it is."""
    if isinstance(cell, date | time):
        return cell.isoformat()
    return cell.total_seconds() if isinstance(cell, timedelta) else cell


def typed_values(values: Mapping[str, Any], formats: Mapping[str, str], *, with_formats: bool) -> dict[str, Any]:
    """Return a row with Python's dates, times and durations, and `with_formats` also with `FormattedNumber`."""
    typed = dict(values)
    for name in formats.keys() & values.keys():
        cell = _typed(values[name], formats[name])
        if with_formats or not isinstance(cell, FormattedNumber):
            typed[name] = cell
    return typed


def shown_texts(values: Mapping[str, Any], formats: Mapping[str, str]) -> dict[str, str]:
    """Return the `shown_text` of each of a row's cells that has one."""
    texts = {name: shown_text(_typed(values[name], code)) for name, code in formats.items() if name in values}
    return {name: text for name, text in texts.items() if text is not None}


def shown_text(cell: object) -> str | None:
    """Return a typed cell as in ``01068``, ``7.5%`` or ``1:30:00``; None if its JSON value says the same."""
    if isinstance(cell, timedelta):
        return _duration(cell)
    if isinstance(cell, FormattedNumber) and (number_format := meaningful_format(cell.code)) is not None:
        return number_format.text(cell.value)
    return None


def _typed(value: Any, code: str) -> object:
    if code not in _PARSERS:
        return FormattedNumber(value, code) if type(value) in {int, float} else value
    with suppress(TypeError, ValueError, OverflowError):  # a client may have submitted anything as a row's formats
        return _PARSERS[code](value)
    return value


def _duration(duration: timedelta) -> str:
    """Return a duration as a workbook shows it, such as 1:30:00 or 26:00:00.5."""
    hours, rest = divmod(abs(duration), timedelta(hours=1))
    minutes, seconds = divmod(rest.seconds, 60)
    fraction = f".{rest.microseconds:06}".rstrip("0") if rest.microseconds else ""
    return f"{'-' if duration < timedelta() else ''}{hours}:{minutes:02}:{seconds:02}{fraction}"

"""Read time series from a table or from Prometheus."""

import math
from collections import defaultdict
from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from functools import cache, partial
from pathlib import Path
from typing import Final

import httpx
import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import moment
from wsaios.monitoring.anomalies.series import Series
from wsaios.tables.formats.dates import date_parts, parse_datetime
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.table import Table

_POINTS_PER_QUERY: Final = 10_000
"""Prometheus refuses more than 11,000."""
_MAX_POINTS: Final = 1_000_000
_MAX_VALUE: Final = 1e100
"""Sums of values up to this size cannot overflow. Larger ones count as missing, like NaN and infinity."""
_TIMEOUT_S: Final = 120.0
_MONTHS: Final = 12
_EXCEL_EPOCH: Final = datetime(1899, 12, 30, tzinfo=UTC)
_EXCEL_DAYS: Final = (36_526, 55_153)
"""The years 2000 to 2050. As Unix seconds, these would be five hours of 1 January 1970."""


class _Result(msgspec.Struct):
    metric: dict[str, str]
    values: list[tuple[float, str]] = []


class _Data(msgspec.Struct):
    result: list[_Result] = []


class _Answer(msgspec.Struct):
    status: str
    error: str = ""
    data: _Data = msgspec.field(default_factory=_Data)


def read_table(path: Path, time_column: str, value_column: str) -> Series:
    """Read a series in any order, skipping empty values. Times are dates (UTC by default) or Unix seconds.

    Raises:
        InputError: the file cannot be read, or a row is wrong.
    """
    name = str(path)
    table = Table(path, name, wanted=(time_column, value_column))
    points = []
    day_first = cache(partial(_is_day_first, table, time_column))
    excel = cache(partial(_has_excel_days, table, time_column))
    for row in table.rows():
        for column in (time_column, value_column):
            if column not in row.values:
                hint = "; name the columns with " + option("time_column") + " and " + option("value_column")
                raise missing_column(row, column, name, hint)
        when = row.values[time_column]
        cell = row.values[value_column]
        try:
            at = _time(str(when).strip(), table, day_first, excel)
        except InputError:
            raise
        except ValueError, OverflowError:
            raise InputError(name, row.place, f"{when!r} is not an ISO 8601 time or Unix seconds") from None
        try:
            text = "" if cell is None else str(cell).strip()
            comma = table.decimal_comma and isinstance(cell, str)
            points.append((at, float(plain_number(text, decimal_comma=comma)) if text else math.nan))
        except ValueError:
            raise InputError(name, row.place, f"{cell!r} is not a number") from None
    return _series(name, sorted(points, key=lambda point: point[0]))


def read_prometheus(
    url: str, query: str, *, end_s: float, seconds: float, step_s: float, headers: Mapping[str, str]
) -> list[Series]:
    """Return every series of a PromQL query over the `seconds` before `end_s`.

    Raises:
        InvalidInput: Prometheus cannot be reached, refuses the query, or has no data for it.
    """
    steps = math.floor(seconds / step_s) + 1
    if steps > _MAX_POINTS:
        raise InvalidInput(option("step"), f"gives more than {_MAX_POINTS:,} points; use a longer one")
    points: dict[str, dict[float, float]] = defaultdict(dict)
    with httpx.Client(headers=dict(headers), timeout=_TIMEOUT_S) as http:
        for first in range(0, steps, _POINTS_PER_QUERY):
            start_s = end_s - (steps - 1 - first) * step_s
            last_s = min(end_s, start_s + (_POINTS_PER_QUERY - 1) * step_s)
            params = {"query": query, "start": f"{start_s:.3f}", "end": f"{last_s:.3f}", "step": f"{step_s:.3f}"}
            for result in _query(http, url, params):
                points[_name(result.metric) or query].update((at_s, float(text)) for at_s, text in result.values)
    if not points:
        raise InvalidInput(option("query"), "has no data in this period")
    return [
        _series(name, [(moment(round(at_s * 1e6)), value) for at_s, value in samples.items()])
        for name, samples in points.items()
    ]


def _query(http: httpx.Client, url: str, params: dict[str, str]) -> list[_Result]:
    try:
        response = http.get(f"{url}/api/v1/query_range", params=params)
    except httpx.HTTPError as error:
        raise InvalidInput(url, f"cannot be reached: {str(error) or type(error).__name__}") from None
    try:
        answer = msgspec.json.decode(response.content, type=_Answer)
    except msgspec.DecodeError:
        raise InvalidInput(url, f"answered with the status {response.status_code}, and no query result") from None
    if answer.status != "success":
        raise InvalidInput(option("query"), f"Prometheus refused it: {answer.error}")
    return answer.data.result


def _name(metric: Mapping[str, str]) -> str:
    labels = ",".join(f'{key}="{value}"' for key, value in sorted(metric.items()) if key != "__name__")
    return metric.get("__name__", "") + (f"{{{labels}}}" if labels else "")


def _is_day_first(table: Table, column: str) -> bool:
    dates = [date_parts(str(row.values.get(column)).strip()) for row in table.rows()]
    day_first, month_first = (any(int(date.get(part, 0)) > _MONTHS for date in dates) for part in ("first", "second"))
    if day_first == month_first:
        raise InputError(table.name, "", "the day or the month may come first; write dates as in 2026-03-02 09:00")
    return day_first


def _has_excel_days(table: Table, column: str) -> bool:
    try:
        return all(
            _EXCEL_DAYS[0] <= _number(str(row.values.get(column)), table) < _EXCEL_DAYS[1] for row in table.rows()
        )
    except ValueError:
        return False


def _number(text: str, table: Table) -> float:
    return float(plain_number(text, decimal_comma=table.decimal_comma and "," in text))


def _time(text: str, table: Table, day_first: Callable[[], bool], excel: Callable[[], bool]) -> datetime:
    try:
        number = _number(text, table)
    except ValueError:
        at = parse_datetime(text, lambda *_: day_first())
        if at is None:
            raise
    else:
        at = _EXCEL_EPOCH + timedelta(seconds=round(number * 86_400)) if excel() else moment(round(number * 1e6))
    return at.astimezone(UTC) if at.tzinfo else at.replace(tzinfo=UTC)


def _series(name: str, points: list[tuple[datetime, float]]) -> Series:
    known = [point for point in points if abs(point[1]) <= _MAX_VALUE]
    return Series(name, [at for at, _ in known], [value for _, value in known])

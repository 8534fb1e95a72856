"""Read a trace from a table: arrivals with service times, or model requests with token counts."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Final

from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError
from wsaios.kernel.tasks.task import DEFAULT_TENANT, PRIORITY_MAX, PRIORITY_MIN
from wsaios.simulation.trace import Trace, TraceJob, TraceOptions, span_us
from wsaios.simulation.trace_times import TraceTimes, is_dated
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.formats.rows import Row
from wsaios.tables.table import Table

_AZURE: Final = ("TIMESTAMP", "ContextTokens", "GeneratedTokens")
_MOONCAKE: Final = ("timestamp", "input_length", "output_length")
_NEEDED: Final = ("arrival", "service")
_KNOWN: Final = (*_NEEDED, "class", "priority", "tenant", "deadline", "handler")
COLUMNS: Final = (*_KNOWN, *_AZURE, *_MOONCAKE)
"""The columns of all kinds of trace."""

_UNNAMED: Final = "(no class)"
_MISSING: Final = frozenset({"", "nan", "nat", "null", "n/a", "#n/a", "na"})
_MAX_TOKENS: Final = 1_000_000_000


def table_trace(table: Table, reading: TraceOptions, dates: str | None) -> Trace:
    """Read the trace in a table that was opened with `COLUMNS`. `dates` is a style of `TraceTimes`.

    Raises:
        InputError: the table is not a valid trace. The error names the line and the field.
    """
    rest = table.rows()
    first = next(rest, None)
    if first is None:
        return Trace(table.name, "table", [])
    rows = chain((first,), rest)
    columns = first.values.keys()
    time = next((name for name in ("TIMESTAMP", "timestamp") if name in columns), None)
    for (_, *tokens), unit_s in ((_AZURE, 1.0), (_MOONCAKE, 0.001)):
        if time is not None and columns >= set(tokens):
            return _requests(rows, _Cells(table, (time,), dates), (time, *tokens), unit_s, reading)
    if missing := [name for name in _NEEDED if name not in columns]:
        raise InputError(
            table.name,
            "",
            f"no column {' or '.join(missing)} among {listed(columns)}; a trace has the columns arrival, service and "
            f"optionally {', '.join(_KNOWN[2:])}, or {', '.join(_AZURE)}, or {', '.join(_MOONCAKE)} or is WfFormat 1.5",
        )
    if unknown := [name for name in columns if name not in _KNOWN]:
        table.findings.add("unused", f"left out {listed(unknown)}; a trace has the columns {', '.join(_KNOWN)}")
    cells = _Cells(table, ("arrival", "deadline"), dates)
    return Trace(table.name, "table", [_job(row, cells) for row in rows])


class _Cells:
    """Converts the cells of a trace, whichever format they come from. Errors name the line and the field."""

    def __init__(self, table: Table, time_columns: tuple[str, ...], dates: str | None) -> None:
        self.source = table.name
        self._table = table
        self._time_columns = time_columns
        self._times = TraceTimes(self._all_times, dates, table.findings)

    def text(self, row: Row, column: str) -> str:
        value = row.values.get(column)
        return "" if value is None else str(value).strip()

    def number(self, row: Row, column: str) -> str:
        text = self.text(row, column)
        if self._table.decimal_comma and type(row.values.get(column)) is str:
            return plain_number(text, decimal_comma=True)
        return plain_number(text, decimal_comma=False) if is_dated(text) else text

    def is_missing(self, row: Row, column: str) -> bool:
        return self.text(row, column).lower() in _MISSING

    def moment_us(self, row: Row, column: str, unit_s: float = 1.0) -> int:
        try:
            return self._times.moment_us(self.number(row, column), unit_s)
        except ValueError as error:
            raise InputError(self.source, _place(row, column), error.args[0]) from None

    def integer(self, row: Row, column: str, low: int, high: int) -> int:
        with suppress(ValueError):
            if low <= (number := float(self.number(row, column))) <= high and number.is_integer():
                return int(number)
        reason = f"must be an integer from {low} to {high}, not {self.text(row, column)!r:.80}"
        raise InputError(self.source, _place(row, column), reason)

    def _all_times(self) -> Iterator[str]:
        for row in self._table.rows():
            yield from (self.number(row, column) for column in self._time_columns if not self.is_missing(row, column))


def _place(row: Row, column: str) -> str:
    return f"line {row.line}, field {column}" if row.line else f"row {row.number}, field {column}"


def _job(row: Row, cells: _Cells) -> TraceJob:
    deadline_us = None
    if not cells.is_missing(row, "deadline"):
        deadline_us = cells.moment_us(row, "deadline")
        if is_dated(cells.number(row, "deadline")) != is_dated(cells.number(row, "arrival")):
            reason = "must have the same format as arrival; write both in seconds or both as dates"
            raise InputError(cells.source, _place(row, "deadline"), reason)
    priority = 0 if cells.is_missing(row, "priority") else cells.integer(row, "priority", PRIORITY_MIN, PRIORITY_MAX)
    unnamed = _UNNAMED if "class" in row.values else "all"
    if "priority" in row.values:
        unnamed = f"priority {priority}"
    return TraceJob(
        cells.moment_us(row, "arrival"),
        span_us(cells.number(row, "service"), cells.source, _place(row, "service")),
        cells.text(row, "class") or unnamed,
        priority,
        cells.text(row, "tenant") or DEFAULT_TENANT,
        deadline_us,
        cells.text(row, "handler") or "call",
    )


def _requests(
    rows: Iterable[Row], cells: _Cells, columns: tuple[str, ...], unit_s: float, reading: TraceOptions
) -> Trace:
    measured = []
    for row in rows:
        moment = cells.moment_us(row, columns[0], unit_s)
        context, written = (cells.integer(row, column, 0, _MAX_TOKENS) for column in columns[1:])
        service = round(reading.base_us + reading.context_us * context + reading.generated_us * written)
        measured.append((moment, service, context if reading.by == "context" else service))
    measures = sorted(measure for _, _, measure in measured)
    middle = measures[len(measures) // 2]
    jobs = []
    for moment, service, measure in measured:
        grade = "short" if measure <= middle else "long"
        jobs.append(TraceJob(moment, service, grade, handler=grade))
    return Trace(cells.source, "requests", jobs)

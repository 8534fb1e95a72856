"""Read a trace file and detect its format: a table of arrivals, model requests, or a WfFormat workflow instance."""

import csv
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from wsaios.kernel.errors import InputError
from wsaios.kernel.task import DEFAULT_TENANT, PRIORITY_MAX, PRIORITY_MIN
from wsaios.simulation.clock import START_US
from wsaios.simulation.trace import Trace, TraceJob, TraceOptions, span_us
from wsaios.simulation.wfformat import read_workflow

_AZURE: Final = ("TIMESTAMP", "ContextTokens", "GeneratedTokens")
_NEEDED: Final = ("arrival", "service")
_KNOWN: Final = (*_NEEDED, "class", "priority", "tenant", "deadline", "handler")
_UNNAMED: Final = "(no class)"
_LATEST_S: Final = 1e10
_MAX_TOKENS: Final = 1_000_000_000


def read_trace(source: str, reading: TraceOptions) -> Trace:
    """Read a trace from the file at `source`.

    Raises:
        InputError: the file is unreadable or is not a valid trace. The error names the line or task, and the field.
    """
    try:
        text = Path(source).read_text(encoding="utf-8-sig")
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not valid UTF-8"
        raise InputError(source, "", f"cannot be read: {reason}") from error
    if text.lstrip().startswith("{"):
        return read_workflow(source, text, reading)
    rows = csv.reader(text.splitlines(), strict=True)
    try:
        header = [each.strip() for each in next(rows, [])]
        if set(_AZURE) <= set(header):
            return _requests(source, header, rows, reading)
        return _table(source, header, rows)
    except csv.Error as error:
        raise InputError(source, f"line {rows.line_num}", f"invalid CSV: {error}") from error


def _dicts(source: str, header: list[str], rows: Any) -> Iterator[tuple[int, dict[str, str]]]:
    for row in rows:
        if not row:
            continue
        if len(row) != len(header):
            where = f"line {rows.line_num}"
            raise InputError(source, where, f"has {len(row)} fields, but the header has {len(header)}; make them equal")
        yield rows.line_num, dict(zip(header, row, strict=True))


def _table(source: str, header: list[str], rows: Any) -> Trace:
    missing = [name for name in _NEEDED if name not in header]
    if missing:
        raise InputError(
            source,
            "line 1",
            f"no column {' or '.join(missing)}; a trace is CSV with the columns arrival, service and optionally "
            f"{', '.join(_KNOWN[2:])}, or CSV with the columns {', '.join(_AZURE)}, or WfFormat 1.5 in JSON",
        )
    unknown = [name for name in header if name not in _KNOWN]
    if unknown:
        raise InputError(source, "line 1", f"column {unknown[0]!r:.80} is not one of {', '.join(_KNOWN)}; remove it")
    jobs = []
    for line, row in _dicts(source, header, rows):
        at = f"line {line}, field"
        due = row.get("deadline", "").strip()
        deadline_us = _moment_us(due, source, f"{at} deadline") if due else None
        if due and _dated(due) != _dated(row["arrival"]):
            raise InputError(
                source, f"{at} deadline", "must have the same format as arrival; write both in seconds or both as dates"
            )
        priority = _integer(
            row.get("priority", "").strip() or "0", source, f"{at} priority", PRIORITY_MIN, PRIORITY_MAX
        )
        unnamed = _UNNAMED if "class" in header else "all"
        if "priority" in header:
            unnamed = f"priority {priority}"
        jobs.append(
            TraceJob(
                _moment_us(row["arrival"], source, f"{at} arrival"),
                span_us(row["service"], source, f"{at} service"),
                row.get("class", "").strip() or unnamed,
                priority,
                row.get("tenant", "").strip() or DEFAULT_TENANT,
                deadline_us,
                row.get("handler", "").strip() or "call",
            )
        )
    return Trace(source, "table", jobs)


def _requests(source: str, header: list[str], rows: Any, reading: TraceOptions) -> Trace:
    found = []
    for line, row in _dicts(source, header, rows):
        at = f"line {line}, field"
        moment = _moment_us(row["TIMESTAMP"], source, f"{at} TIMESTAMP")
        context = _integer(row["ContextTokens"], source, f"{at} ContextTokens", 0, _MAX_TOKENS)
        written = _integer(row["GeneratedTokens"], source, f"{at} GeneratedTokens", 0, _MAX_TOKENS)
        service = round(reading.base_us + reading.context_us * context + reading.generated_us * written)
        found.append((moment, service, context if reading.by == "context" else service))
    measures = sorted(measure for _, _, measure in found)
    middle = measures[len(measures) // 2] if measures else 0
    jobs = []
    for moment, service, measure in found:
        grade = "short" if measure <= middle else "long"
        jobs.append(TraceJob(moment, service, grade, handler=grade))
    return Trace(source, "requests", jobs)


def _dated(text: str) -> bool:
    """Return whether a timestamp is something other than a number of seconds."""
    try:
        float(text)
    except ValueError:
        return True
    return False


def _moment_us(text: str, source: str, where: str) -> int:
    """Parse seconds or an ISO 8601 timestamp into microseconds since the epoch.

    Seconds count from `START_US`. A timestamp without a zone is UTC, and digits beyond microseconds are truncated.
    """
    text = text.strip()
    if not _dated(text):
        seconds = float(text)
        if abs(seconds) <= _LATEST_S:
            return START_US + round(seconds * 1_000_000)
        raise InputError(source, where, f"must be seconds from -{_LATEST_S:g} to {_LATEST_S:g}, not {text!r:.80}")
    try:
        found = datetime.fromisoformat(text)
    except ValueError:
        raise InputError(source, where, f"must be seconds or an ISO 8601 date and time, not {text!r:.80}") from None
    found = found if found.tzinfo else found.replace(tzinfo=UTC)
    since = found - datetime(1970, 1, 1, tzinfo=UTC)
    return (since.days * 86_400 + since.seconds) * 1_000_000 + since.microseconds


def _integer(text: str, source: str, where: str, low: int, high: int) -> int:
    # ValueError also covers integers with more digits than Python will parse.
    with suppress(ValueError):
        if low <= (number := int(text)) <= high:
            return number
    raise InputError(source, where, f"must be an integer from {low} to {high}, not {text!r:.80}")

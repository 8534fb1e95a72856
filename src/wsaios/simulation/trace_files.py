"""Read a trace file and detect its format: a table of arrivals, model requests, or a WfFormat workflow instance."""

import csv
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from graphlib import CycleError, TopologicalSorter
from pathlib import Path
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.kernel.task import DEFAULT_TENANT, PRIORITY_MAX, PRIORITY_MIN
from wsaios.simulation.clock import START_US
from wsaios.simulation.trace import Trace, TraceJob, TraceOptions, span_us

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
        return _workflow(source, text, reading)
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


class _Step(msgspec.Struct):
    id: str
    parents: list[str] = []
    name: str = ""


class _Ran(msgspec.Struct, rename={"seconds": "runtimeInSeconds"}):
    id: str
    seconds: float


class _Steps(msgspec.Struct):
    tasks: list[_Step]


class _Runs(msgspec.Struct):
    tasks: list[_Ran]


class _Body(msgspec.Struct):
    specification: _Steps
    execution: _Runs


class _Instance(msgspec.Struct):
    workflow: _Body
    version: str = msgspec.field(name="schemaVersion", default="")


def _workflow(source: str, text: str, reading: TraceOptions) -> Trace:
    try:
        found = msgspec.json.decode(text, type=_Instance)
    except msgspec.DecodeError as error:
        hint = "a workflow instance is WfFormat 1.5, with workflow.specification.tasks and workflow.execution.tasks"
        raise InputError(source, "", f"{error}; {hint}") from error
    steps = {step.id: step for step in found.workflow.specification.tasks}
    if len(steps) < len(found.workflow.specification.tasks):
        raise InputError(source, "workflow.specification.tasks", "an id occurs twice; give each task its own")
    ran = {
        each.id: span_us(each.seconds, source, f"task {each.id!r:.80}, field runtimeInSeconds")
        for each in found.workflow.execution.tasks
    }
    for step in steps.values():
        if step.id not in ran:
            where = "workflow.execution.tasks"
            raise InputError(source, where, f"task {step.id!r:.80} has no runtimeInSeconds; add its run time")
        for parent in step.parents:
            if parent not in steps:
                where = f"task {step.id!r:.80}, field parents"
                raise InputError(source, where, f"unknown task {parent!r:.80}; name a task in this file")
    kinds = {step.id: (step.name or step.id).rsplit("_", 1)[0] for step in steps.values()}
    return _chained(source, steps, ran, kinds, ran if reading.by == "service" else _mean_by_kind(ran, kinds))


def _mean_by_kind(ran: dict[str, int], kinds: dict[str, str]) -> dict[str, int]:
    """Return each task's expected run time: the mean for its kind, which is all that a scheduler can measure."""
    times: dict[str, list[int]] = {}
    for name, kind in kinds.items():
        times.setdefault(kind, []).append(ran[name])
    return {name: sum(times[kind]) // len(times[kind]) for name, kind in kinds.items()}


def _chained(
    source: str, steps: dict[str, _Step], ran: dict[str, int], kinds: dict[str, str], expected: dict[str, int]
) -> Trace:
    """Build the trace with the jobs sorted by dependency level, then by file order, so that parents come first."""
    try:
        order = list(TopologicalSorter({step.id: step.parents for step in steps.values()}).static_order())
    except CycleError as error:
        path = " → ".join(error.args[1])
        raise InputError(source, "workflow.specification.tasks", f"tasks depend on each other: {path}") from error
    level: dict[str, int] = {}
    for each in order:
        level[each] = 1 + max((level[parent] for parent in steps[each].parents), default=-1)
    longest, ahead = _path_lengths(order, steps, ran), _path_lengths(order, steps, expected)
    names = sorted(steps, key=level.__getitem__)
    indexes = {name: index for index, name in enumerate(names)}
    jobs = []
    for name in names:
        before = tuple(sorted({indexes[parent] for parent in steps[name].parents}))
        jobs.append(
            TraceJob(START_US, ran[name], kinds[name], handler=kinds[name], parents=before, path_us=ahead[name])
        )
    return Trace(source, "workflow", jobs, max(longest.values(), default=0))


def _path_lengths(order: list[str], steps: dict[str, _Step], times: dict[str, int]) -> dict[str, int]:
    """Return the length of the longest path from each task to the end, including the task itself."""
    ways = dict(times)
    for each in reversed(order):
        for parent in steps[each].parents:
            ways[parent] = max(ways[parent], times[parent] + ways[each])
    return ways

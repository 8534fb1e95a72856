"""Read the rows of a JSON file that is one object, such as the columns that pandas writes by default."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any, Final

from wsaios.kernel.codec.json_errors import DECODE_ERRORS, fault_of
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import option
from wsaios.tables.formats.chunks import as_text
from wsaios.tables.formats.header import matches
from wsaios.tables.formats.json_values import decode_row, without_nan
from wsaios.tables.formats.repeated_keys import repeated_key
from wsaios.tables.formats.rows import Findings, Row

_ROW_KEYS: Final = frozenset({"data", "rows", "records", "items"})
_Reading = tuple[str, Iterable[dict[str, Any]]]
"""A description of the layout for the user, and the rows."""


def document_rows(data: bytes, source: str, wanted: Collection[str], findings: Findings) -> Iterator[Row]:
    """Yield the rows of a JSON object that holds columns, rows or a single row.

    Raises:
        InputError: the JSON is invalid, or the columns differ in length.
    """
    try:
        document = decode_row(data)
    except DECODE_ERRORS as error:
        text = without_nan(as_text(data, source, 0, 1))
        fault = fault_of(text, error)
        line = "" if fault is None or fault.position is None else str(text.count("\n", 0, fault.position) + 1)
        reason = f"invalid JSON: {fault.reason if fault else error}"
        if reason.endswith("extra data"):
            reason += "; put [ ] around the rows, or write each on one line"
        raise InputError(source, line and f"line {line}", reason) from error
    if (key := repeated_key(data, document)) is not None:
        raise InputError(source, "", f"duplicate key {key!r:.80} in one object")
    note, rows = _rows(document, source, wanted)
    findings.add("format", f"the file is one JSON object, read as {note}", adjusts=True)
    for number, values in enumerate(rows, 1):
        yield Row(number, 0, values)


def _rows(document: dict[str, Any], source: str, wanted: Collection[str]) -> _Reading:
    """Recognize the layout of an object. The more specific layouts are tried first."""
    return (
        _names_and_data(document)
        or _rows_under_a_key(document, wanted)
        or _object_of_objects(document, wanted)
        or _object_of_lists(document, source)
        or ("a single row", [document] if document else [])
    )


def _names_and_data(document: dict[str, Any]) -> _Reading | None:
    """Read ``{"columns": ["a", "b"], "data": [[1, 2]]}``."""
    names = document.get("columns", [])
    data = document.get("data", [])
    if not _is_list_of(names, str) or not _is_list_of(data, list):
        return None
    if any(len(cells) != len(set(names)) for cells in data):
        return None
    return "the names in 'columns' and the rows in 'data'", (dict(zip(names, cells, strict=False)) for cells in data)


def _rows_under_a_key(document: dict[str, Any], wanted: Collection[str]) -> _Reading | None:
    """Read ``{"rows": [{"a": 1}]}``, unless the object itself has a wanted column."""
    if matches(document, wanted):
        return None
    for key, member in document.items():
        if _is_list_of(member, dict):
            # A list of messages is one conversation, which is a single row.
            is_only_key = len(document) == 1 and key != "messages"
            if is_only_key or key in _ROW_KEYS or matches(member[0], wanted):
                return f"the rows in {key!r}", member
    return None


def _object_of_objects(document: dict[str, Any], wanted: Collection[str]) -> _Reading | None:
    """Read ``{"0": {"a": 1}}`` as one row per key, and ``{"a": {"0": 1}}`` as columns."""
    members = list(document.values())
    if not _is_list_of(members, dict):
        return None
    first = members[0]
    if all(map(str.isdigit, document)) or matches(first, wanted) > matches(document, wanted):
        return "one row per key", members
    if all(column.keys() == first.keys() for column in members):
        return "columns", ({name: column[key] for name, column in document.items()} for key in first)
    return None


def _object_of_lists(document: dict[str, Any], source: str) -> _Reading | None:
    """Read ``{"a": [1, 2], "b": [3, 4]}`` as columns."""
    columns = list(document.values())
    if not _is_list_of(columns, list) or "messages" in document:
        return None
    if len(set(map(len, columns))) > 1:
        remedy = "if this is a single row, add " + option("format", "jsonl")
        raise InputError(source, "", f"the columns {listed(document)} differ in length; " + remedy)
    return "columns", (dict(zip(document, cells, strict=True)) for cells in zip(*columns, strict=True))


def _is_list_of(value: Any, kind: type) -> bool:
    return type(value) is list and bool(value) and all(type(element) is kind for element in value)

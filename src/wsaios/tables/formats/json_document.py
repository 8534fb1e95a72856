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


def _rows(document: dict[str, Any], source: str, wanted: Collection[str]) -> tuple[str, Iterable[dict[str, Any]]]:
    members = list(document.values())
    names = document.get("columns", [])
    data = document.get("data", [])
    if _is_list_of(names, str) and _is_list_of(data, list) and {len(each) for each in data} == {len(set(names))}:
        return "the names in 'columns' and the rows in 'data'", (dict(zip(names, each, strict=False)) for each in data)
    for key, member in document.items():
        if _is_list_of(member, dict) and not matches(document, wanted):
            is_only = len(document) == 1 and key != "messages"
            if is_only or key in _ROW_KEYS or matches(member[0], wanted):
                return f"the rows in {key!r}", member
    if _is_list_of(members, dict):
        if all(map(str.isdigit, document)) or matches(members[0], wanted) > matches(document, wanted):
            return "one row per key", members
        if all(each.keys() == members[0].keys() for each in members):
            return "columns", ({name: column[key] for name, column in document.items()} for key in members[0])
    if _is_list_of(members, list) and "messages" not in document:
        if len(set(map(len, members))) > 1:
            reason = f"the columns {listed(document)} differ in length; if this is a single row, add " + option(
                "format", "jsonl"
            )
            raise InputError(source, "", reason)
        return "columns", (dict(zip(document, cells, strict=True)) for cells in zip(*members, strict=True))
    return "a single row", [document] if document else []


def _is_list_of(value: Any, kind: type) -> bool:
    return type(value) is list and bool(value) and all(type(each) is kind for each in value)

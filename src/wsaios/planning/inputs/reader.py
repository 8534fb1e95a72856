"""Read a batch's input row by row in constant memory, and validate all of it before anything runs."""

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Set as AbstractSet
from itertools import islice
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.task import MAX_PAYLOAD_BYTES
from wsaios.planning.inputs.chunks import ContentDigest
from wsaios.planning.inputs.csv_rows import csv_rows
from wsaios.planning.inputs.json_rows import json_rows
from wsaios.planning.inputs.jsonl_rows import jsonl_rows
from wsaios.planning.inputs.mapping import ColumnMapping, listed, missing_column, row_id
from wsaios.planning.inputs.prompts import Prompts
from wsaios.planning.inputs.repeated_ids import IdHashes, repeat_among
from wsaios.planning.inputs.rows import Kind, Row

_READERS: Final[dict[Kind, Callable[[Iterable[bytes], str], Iterator[Row]]]] = {
    "csv": csv_rows,
    "json": json_rows,
    "jsonl": jsonl_rows,
}
_KINDS: Final[dict[str, Kind]] = {"csv": "csv", "json": "json", "jsonl": "jsonl", "ndjson": "jsonl"}
MAX_ROWS: Final = 1_000_000_000


class RowSelection(msgspec.Struct, frozen=True):
    """Specifies which rows of an input become tasks, and with which arguments.

    Attributes:
        source: the input's name in errors.
        kind: the file format.
        mapping: the column for each argument.
        id_column: the column that holds row ids, or None to use row numbers.
        limit: the number of rows to read from the start, or None for all.
        required: the arguments that the handler requires.
        accepted: the arguments that the handler accepts, or None if it accepts any.
        prompts: builds a model's arguments from the mapped columns; None to pass the columns themselves.
    """

    source: str
    kind: Kind
    mapping: ColumnMapping = ColumnMapping()
    id_column: str | None = None
    limit: int | None = None
    required: frozenset[str] = frozenset()
    accepted: frozenset[str] | None = None
    prompts: Prompts | None = None

    def __post_init__(self) -> None:
        if self.limit is not None and not 1 <= self.limit <= MAX_ROWS:
            raise InvalidInput("--limit", f"must be a number of rows from 1 to {MAX_ROWS:,}, not {self.limit}")


class InputEntry(msgspec.Struct, frozen=True, gc=False):
    """A row ready to become a task: its number, its line, its id in the results, and the handler's arguments."""

    number: int
    line: int
    id: str | int
    arguments: dict[str, Any]


class CheckedInput(msgspec.Struct, frozen=True):
    """A validated input: the number of rows that become tasks, and the hex SHA-256 of the entire file."""

    rows: int
    digest: str


def kind_of(filename: str) -> Kind:
    """Return the input format that the file extension indicates.

    Raises:
        InputError: the extension is not supported.
    """
    suffix = filename.rpartition(".")[2].lower() if "." in filename else ""
    kind = _KINDS.get(suffix)
    if kind is None:
        raise InputError(filename, "", "unknown file format; the name must end in .csv, .json, .jsonl or .ndjson")
    return kind


def read_rows(chunks: Iterable[bytes], *, source: str, kind: Kind) -> Iterator[Row]:
    """Yield all data rows in order, holding one row and about two chunks in memory.

    Raises:
        InputError: a malformed row is reached, or the input has no data rows.
    """
    rows = _READERS[kind](chunks, source)
    first = next(rows, None)
    if first is None:
        raise InputError(source, "", "the file has no data rows")
    yield first
    yield from rows


def entries(chunks: Iterable[bytes], selection: RowSelection) -> Iterator[InputEntry]:
    """Yield an entry for each row up to the limit. Ids are not checked for duplicates.

    Without a mapping, the id column is passed as an argument only if the handler accepts one of that name.

    Raises:
        InputError: `read_rows` fails, a column or id is missing, the arguments do not match the handler, or they
            exceed 1 MiB of JSON.
    """
    source, id_column, mapping = selection.source, selection.id_column, selection.mapping
    required, accepted = selection.required, selection.accepted
    if mapping.pairs:
        _check_arguments(mapping, selection)
    drops_id = id_column is not None and not mapping.pairs and accepted is not None and id_column not in accepted
    encode = msgspec.json.Encoder().encode_into
    payload = bytearray()
    for row in islice(read_rows(chunks, source=source, kind=selection.kind), selection.limit):
        identity = row.number if id_column is None else row_id(row, id_column, source=source)
        if selection.prompts is not None:
            mapped = Row(row.number, row.line, mapping.apply(row, source=source))
            arguments = selection.prompts.arguments(mapped, source)
        elif mapping.pairs:
            arguments = mapping.apply(row, source=source)
        else:
            arguments = row.values
            if drops_id:
                arguments = {name: value for name, value in arguments.items() if name != id_column}
            if not (arguments.keys() >= required and (accepted is None or arguments.keys() <= accepted)):
                raise _wrong_columns(row, arguments.keys(), selection)
        encode(arguments, payload)
        if len(payload) > MAX_PAYLOAD_BYTES:
            reason = f"the arguments are {len(payload):,} bytes as JSON; the limit is {MAX_PAYLOAD_BYTES:,}"
            raise InputError(source, row.place, reason)
        yield InputEntry(row.number, row.line, identity, arguments)


def check(open_chunks: Callable[[], Iterable[bytes]], selection: RowSelection) -> CheckedInput:
    """Check in one pass that every row up to the limit can become a task.

    Each call of `open_chunks` must start at the beginning of the input. A second pass is made only to identify a
    duplicate id. The digest covers the entire file, including rows beyond the limit.

    Raises:
        InputError: for the first invalid row, or for an id that appears in two rows.
    """
    content = ContentDigest(open_chunks())
    count = 0
    if selection.id_column is None:
        for _ in entries(content, selection):
            count += 1
    else:
        hashes = IdHashes()
        for entry in entries(content, selection):
            hashes.add(entry.id)
            count += 1
        suspects = hashes.suspects()
        if suspects:
            _refuse_repeat(open_chunks(), selection, suspects)
    return CheckedInput(count, content.whole())


def _refuse_repeat(chunks: Iterable[bytes], selection: RowSelection, suspects: set[int]) -> None:
    repeat = repeat_among(((entry.number, entry.id) for entry in entries(chunks, selection)), suspects)
    if repeat is not None:
        reason = f"id {repeat.id!r} in column {selection.id_column!r} already appears in row {repeat.first}"
        raise InputError(selection.source, f"row {repeat.second}", reason)


def _check_arguments(mapping: ColumnMapping, selection: RowSelection) -> None:
    given = {argument for argument, _ in mapping.pairs}
    lacking = sorted(selection.required - given)
    if lacking:
        raise InvalidInput("--map", f"the handler also needs {listed(lacking)}; map a column to each")
    unknown = [] if selection.accepted is None else sorted(given - selection.accepted)
    if unknown:
        raise InvalidInput(
            "--map",
            f"the handler has no argument {listed(unknown)}; it takes {listed(sorted(selection.accepted or ()))}",
        )


def _wrong_columns(row: Row, columns: AbstractSet[str], selection: RowSelection) -> InputError:
    lacking = sorted(selection.required - columns)
    if lacking:
        return missing_column(row, lacking[0], selection.source, f"; use --map {lacking[0]}=COLUMN to choose one")
    unknown = sorted(columns - (selection.accepted or frozenset()))
    reason = f"the handler has no argument {listed(unknown)}; choose what to pass with --map argument=column"
    return InputError(selection.source, row.place, reason)

"""Turn the rows of a batch's input into arguments in constant memory, and validate all before anything runs."""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final, Protocol

import msgspec

from wsaios.batches.rows.prompts import Prompts, template_error
from wsaios.batches.rows.repeated_ids import IdHashes, repeat_among
from wsaios.batches.rows.typed_cells import TypedCells
from wsaios.definitions.rendering import FORMATS, PARTIAL, RECOGNISED, RESULT, SHOWN, row_arguments, stage_columns
from wsaios.definitions.template import is_blank, path_from, template_of, value_of
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import BLANK_PROMPT, PARTIAL_TEXT, with_ocr_warning
from wsaios.kernel.storage.blobs import Blob, resolved_size, too_large
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES
from wsaios.tables.formats.mapping import ColumnMapping, missing_column, row_id
from wsaios.tables.formats.rows import Findings, Kind, Row

MAX_ROWS: Final = 1_000_000_000
_MAX_NOTED: Final = 100
_encode: Final = msgspec.json.Encoder().encode


class RowAttachments(Protocol):
    """The images and PDFs that the rows of one input name. The implementation opens their files."""

    def attach(
        self, row: Row, arguments: dict[str, Any], findings: Findings | None, *, with_names: bool
    ) -> dict[str, Any]:
        """Check the row's attachments, and return a model's arguments with references to them."""

    def without_content(self, values: dict[str, Any]) -> dict[str, Any]:
        """Return a row's values without the attachments' content."""

    def fingerprint(self) -> list[str]:
        """Identify the columns, and the content of the files that have been checked."""

    def blobs(self, rows: Iterable[Row]) -> Iterator[Blob]:
        """Yield the content of the rows' attachments, each once."""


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
        decimal_comma: whether text such as ``1,300`` has a decimal comma; see `plain_number`.
        cells: converts cells to the types of the handler's arguments; None to pass them as they are.
        then_prompts: the templates of later stages, by handler. Each row must have their columns.
        attachments: adds images and PDFs to a model's arguments; None if no column has any.
        model_bytes: the limit on a model's request; None if the limit on a task's arguments applies.
        find_mark: see `Table.decimal_finder`.
        added_columns: see `Findings`.
    """

    source: str
    kind: Kind
    mapping: ColumnMapping = ColumnMapping()
    id_column: str | None = None
    limit: int | None = None
    required: frozenset[str] = frozenset()
    accepted: frozenset[str] | None = None
    prompts: Prompts | None = None
    decimal_comma: bool = False
    cells: TypedCells | None = None
    then_prompts: dict[str, str] = {}
    attachments: RowAttachments | None = None
    model_bytes: int | None = None
    find_mark: Callable[[Row], bool | None] | None = None
    added_columns: Collection[str] = ()


class InputEntry(msgspec.Struct, frozen=True, gc=False):
    """A row ready to become a task: its number, its id in the results, its arguments and its columns.

    A row with a `failure` has no arguments, and fails for that reason without a call. `own` has the arguments before
    the batch's options apply, which is how the row is stored. `marks` are its reserved columns.
    `is_shown` says that the prompt has `Row.shown` texts in place of some columns.
    """

    number: int
    id: str | int
    arguments: dict[str, Any]
    columns: dict[str, Any] = {}
    failure: str = ""
    marks: dict[str, Any] = {}
    own: dict[str, Any] = {}
    is_shown: bool = False


class CheckedInput(msgspec.Struct, frozen=True):
    """A validated input: the number of rows that become tasks, and the hex SHA-256 of the entire file."""

    rows: int
    digest: str


def wanted_columns(
    mapping: ColumnMapping,
    id_column: str | None,
    required: frozenset[str],
    accepted: frozenset[str] | None,
    prompts: Prompts | None,
    then_prompts: Iterable[str] = (),
) -> tuple[str, ...]:
    """Return the columns that a batch looks for, the main one first. `then_prompts` are later stages' templates."""
    if mapping.pairs:
        names = [column for _, column in mapping.pairs]
    elif prompts is None:
        names = sorted(
            accepted or required, key=lambda name: (name not in required, name not in {"prompt", "text"}, name)
        )
    elif prompts.template is not None:
        names = list(prompts.template.wanted)
    else:
        names = [prompts.kind.input_name]
    later = (name for text in then_prompts for name in template_of(text).wanted)
    names += (name for name in later if path_from(RESULT, name) is None)
    return tuple(dict.fromkeys(names if id_column is None else [*names, id_column]))


def text_column(wanted: Sequence[str], id_column: str | None) -> str:
    """Return the column that holds the lines of a text file: the main one of `wanted_columns`."""
    names = [name for name in wanted if name != id_column] or wanted
    return names[0] if names else "prompt"


def entries(
    rows: Iterable[Row], selection: RowSelection, findings: Findings | None = None, *, only_own: bool = False
) -> Iterator[InputEntry]:
    """Yield an entry for each row up to the limit. Ids are not checked for duplicates.

    Without a mapping, columns that the handler does not take are left out and noted in `findings`. For a model, the
    notes say which columns are sent. `only_own` is for rows that have passed `check`, and leaves `arguments` empty.

    Raises:
        InputError: a column or id is missing, the arguments do not match the handler, or they are too large.
    """
    source = selection.source
    id_column = selection.id_column
    if selection.mapping.pairs:
        _check_arguments(selection.mapping, selection)
    left_out = {id_column}
    placeholders = stage_columns(selection.then_prompts.values())
    attachments = selection.attachments
    definition = None if selection.prompts is None else selection.prompts.definition
    # A document that is too large passes `check` as a failed row, so its request is needed again.
    builds = not only_own or selection.kind == "documents"
    for row in islice(rows, selection.limit):
        identity = row.number if id_column is None else row_id(row, id_column, source=source)
        columns = row.values
        failure = row.failure
        if not failure:
            own = _own_arguments(row, selection, left_out, findings)
            _check_placeholders(placeholders, row, source)
            try:
                if attachments is not None:
                    own = attachments.attach(row, own, findings, with_names=selection.kind != "documents")
                    columns = attachments.without_content(columns)
                arguments = _checked_arguments(own, definition, row, selection) if builds else {}
            except InputError as error:
                if selection.kind != "documents":
                    raise
                failure = error.reason
            else:
                if findings is not None:
                    _note_warning(row, arguments, selection, findings)
                marks = _marks(row, selection)
                yield InputEntry(row.number, identity, arguments, columns, "", marks, own, bool(row.shown))
                continue
        if findings is not None:
            findings.failed_rows.add(row.number)
        yield InputEntry(row.number, identity, {}, columns, failure)


def _own_arguments(
    row: Row, selection: RowSelection, left_out: set[str | None], findings: Findings | None
) -> dict[str, Any]:
    source = selection.source
    id_column = selection.id_column
    required = selection.required
    accepted = selection.accepted
    if selection.prompts is not None:
        arguments = _prompt_arguments(row, selection.prompts, selection, findings)
    elif selection.mapping.pairs:
        arguments = selection.mapping.apply(row, source=source)
    else:
        arguments = row.values
        if accepted is None and selection.added_columns:
            arguments = {name: value for name, value in arguments.items() if name not in selection.added_columns}
        elif accepted is not None and not arguments.keys() <= accepted:
            arguments = {name: value for name, value in arguments.items() if name in accepted}
            if len(row.values) - len(arguments) > (id_column is not None and id_column not in accepted):
                _leave_out(row, selection, left_out, findings)
        if not arguments.keys() >= required:
            lacking = min(required - arguments.keys())
            hint = "; use " + option("mapping", "COLUMN", key=lacking) + " to choose one"
            raise missing_column(row, lacking, source, hint)
    return arguments if selection.cells is None else _typed(arguments, selection.cells, row, selection)


def check(open_rows: Callable[[], Iterable[Row]], selection: RowSelection, findings: Findings | None = None) -> int:
    """Check in one pass that every row up to the limit can become a task, and return their number.

    Each call of `open_rows` must start at the first row. Further passes only identify a duplicate id.

    Raises:
        InputError: for the first invalid row, for an id that appears in two rows, or if there are no rows.
    """
    count = 0
    if selection.id_column is None:
        for _ in entries(open_rows(), selection, findings):
            count += 1
    else:
        hashes = IdHashes()
        for entry in entries(open_rows(), selection, findings):
            hashes.add(entry.id)
            count += 1
        suspects = hashes.suspects()
        if suspects:
            _refuse_repeat(open_rows, selection, suspects)
    if not count:
        raise InputError(selection.source, "", "the file has no data rows")
    return count


def _marks(row: Row, selection: RowSelection) -> dict[str, Any]:
    marks: dict[str, Any] = {PARTIAL: True} if row.is_partial else {}
    if row.shown and selection.then_prompts:
        marks[SHOWN] = row.shown
    if row.formats:
        marks[FORMATS] = row.formats
    return marks | {RECOGNISED: True} if row.is_recognised else marks


def _note_warning(row: Row, arguments: dict[str, Any], selection: RowSelection, findings: Findings) -> None:
    """Note a row's `prompt_warning`. With attachments, a document is sent even if the prompt has no placeholder."""
    if row.is_recognised:
        findings.prompt_warnings[row.number] = with_ocr_warning(PARTIAL_TEXT if row.is_partial else "")
    elif row.is_partial:
        findings.prompt_warnings[row.number] = PARTIAL_TEXT
    elif selection.attachments is None or selection.kind != "documents":
        _note_blank(row, arguments, selection.prompts, findings)


def _note_blank(row: Row, arguments: dict[str, Any], prompts: Prompts | None, findings: Findings) -> None:
    """Note a row whose prompt is blank or incomplete. One with a conversation or an attachment is neither."""
    if prompts is None or (text := arguments.get(prompts.kind.input_name)) is None:
        return
    if prompts.template is None:
        warning = BLANK_PROMPT if is_blank(text) else ""
    else:
        warning = prompts.template.warning(row.values)
    if warning:
        if warning != BLANK_PROMPT and warning not in findings.notes:
            findings.add(warning, f"a row has null for a placeholder, first in {row.place}; it is sent anyway")
        findings.prompt_warnings[row.number] = warning


def _checked_arguments(
    own: dict[str, Any], definition: BatchDefinition | None, row: Row, selection: RowSelection
) -> dict[str, Any]:
    """Return the arguments of a row's call. Raises `InputError` if they are too large."""
    arguments = own if definition is None else row_arguments(definition, own)
    payload = _encode(arguments)
    if selection.model_bytes is not None:
        size_bytes = len(payload) if selection.attachments is None else resolved_size(payload)
        if size_bytes > selection.model_bytes:
            raise InputError(selection.source, row.place, too_large(size_bytes, selection.model_bytes))
    elif len(payload) > MAX_PAYLOAD_BYTES:
        reason = f"the arguments are {len(payload):,} bytes as JSON; the limit is {MAX_PAYLOAD_BYTES:,}"
        raise InputError(selection.source, row.place, reason)
    return arguments


def _check_placeholders(placeholders: list[str], row: Row, source: str) -> None:
    try:
        for placeholder in placeholders:
            value_of(placeholder, row.values)
    except InvalidInput as error:
        raise template_error(error, row, source) from None


def _typed(arguments: dict[str, Any], cells: TypedCells, row: Row, selection: RowSelection) -> dict[str, Any]:
    try:
        find_mark = selection.find_mark and partial(selection.find_mark, row)
        return cells.convert(arguments, decimal_comma=selection.decimal_comma, find_mark=find_mark)
    except InvalidInput as error:
        column = dict(selection.mapping.pairs).get(error.field, error.field)
        place = f"{row.place}, column {column!r}" if column else row.place
        raise InputError(selection.source, place, error.reason) from None


def _prompt_arguments(row: Row, prompts: Prompts, selection: RowSelection, findings: Findings | None) -> dict[str, Any]:
    if row.shown:
        row = row.as_shown()
    values = selection.mapping.apply(row, source=selection.source)
    if selection.kind == "xlsx":
        # A spreadsheet stores a prompt such as 2024 as a number.
        values = {name: value if type(value) is bool else str(value) for name, value in values.items()}
    mapped = row if values is row.values else Row(row.number, row.line, values, file=row.file)
    if selection.mapping.pairs and findings is not None:
        prompts.note_unmapped(row, mapped, {column for _, column in selection.mapping.pairs}, findings)
    return prompts.own_arguments(mapped, selection.source, findings, decimal_comma=selection.decimal_comma)


def _refuse_repeat(open_rows: Callable[[], Iterable[Row]], selection: RowSelection, suspects: set[int]) -> None:
    repeat = repeat_among(((entry.number, entry.id) for entry in entries(open_rows(), selection)), suspects)
    if repeat is not None:
        rows = (row for row in open_rows() if row.number in {repeat.first, repeat.second})
        first, second = (row.place if row.file else f"row {row.number}" for row in islice(rows, 2))
        reason = f"id {repeat.id!r} in column {selection.id_column!r} already appears in {first}"
        raise InputError(selection.source, second, reason)


def _check_arguments(mapping: ColumnMapping, selection: RowSelection) -> None:
    given = {argument for argument, _ in mapping.pairs}
    lacking = sorted(selection.required - given)
    if lacking:
        raise InvalidInput(option("mapping"), f"the handler also needs {listed(lacking)}; map a column to each")
    if selection.prompts is not None and (replaced := sorted(given & selection.prompts.overridden_columns)):
        raise InvalidInput(
            option("mapping"),
            f"another option sets {listed(replaced)} for all rows; pass only one of the two",
            code="conflict",
        )
    unknown = [] if selection.accepted is None else sorted(given - selection.accepted)
    if unknown:
        raise InvalidInput(
            option("mapping"),
            f"the handler has no argument {listed(unknown)}; it takes {listed(sorted(selection.accepted or ()))}",
        )


def _leave_out(row: Row, selection: RowSelection, left_out: set[str | None], findings: Findings | None) -> None:
    """Note the columns that the handler does not take, and add them to `left_out`."""
    accepted = selection.accepted or frozenset()
    unknown = row.values.keys() - accepted
    if accepted and len(unknown) == len(row.values) and not selection.required:
        # Every argument would have its default, which is hardly what the file is for.
        names = listed(sorted(unknown - {selection.id_column}))
        reason = f"the handler has no argument {names}; choose what to pass with "
        reason += option("mapping", "column", key="argument")
        raise InputError(selection.source, row.place, reason)
    if findings is not None and not unknown <= left_out and len(left_out) < _MAX_NOTED:
        left_out |= unknown
        names = listed(sorted(map(str, left_out - {selection.id_column})))
        findings.add("unused", f"left out the columns that the handler does not take: {names}")

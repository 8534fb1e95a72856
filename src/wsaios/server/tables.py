"""Read uploaded tables with the readers of `batch run`."""

import zipfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, islice
from typing import IO, Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.engines.invoke.annotations import arguments_taken, row_type
from wsaios.engines.invoke.handlers import Handlers
from wsaios.inference.formats.batch_lines import ID_FIELD
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.blobs import MAX_MODEL_BYTES, Blob
from wsaios.kernel.errors import InputError, InvalidInput, UnknownHandler
from wsaios.kernel.message import option, spell
from wsaios.kernel.task import MODEL
from wsaios.scheduler.planning.batch_definitions import no_effect, stage_prompts
from wsaios.scheduler.planning.batch_options import BatchOptions, check_options, integer
from wsaios.sdk.batch.attachments import Attachments
from wsaios.sdk.batch.openai_file import refuse_options, request_lines
from wsaios.sdk.batch.prompts import prompts_of
from wsaios.sdk.batch.rows.prompts import Prompts
from wsaios.sdk.batch.rows.reader import InputEntry, RowSelection, check, entries, text_column, wanted_columns
from wsaios.sdk.batch.rows.stored_rows import definition_options, stored_rows
from wsaios.sdk.batch.rows.typed_cells import TypedCells
from wsaios.sdk.trial.trial import MAX_SAMPLE, SAMPLE, check_sample, draw
from wsaios.server.rest.spelling import field_spelling
from wsaios.tables.content import Content
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.formats.rows import Findings, Row
from wsaios.tables.options import TableOptions
from wsaios.tables.table import Table

MAX_ROWS: Final = 1_000_000
_TOO_MANY_ROWS: Final = f"an upload may have at most {MAX_ROWS:,} rows"
MAX_ID_LENGTH: Final = 256
MAX_EXPANDED_BYTES: Final = 256 << 20
MAX_JSON_BYTES: Final = 512 << 20
"""The limit on all rows as JSON, in which each row repeats the names of the columns."""


class UploadedRows:
    """The arguments of each row of an uploaded file. Every iteration reads the file from its start.

    Creating it and iterating both block, and raise `InputError` for a file that cannot become a batch.

    Attributes:
        id_column: the column that was asked for, or ``custom_id`` in a file in the OpenAI Batch format.
        count: the number of rows, once they have been read.
    """

    def __init__(  # the fields of the form
        self,
        handlers: Handlers,
        file: IO[bytes],
        name: str,
        handler: str,
        mapping: ColumnMapping,
        options: TableOptions,
        *,
        asked: Mapping[str, Any] | None = None,
        stages: Sequence[str] = (),
        models: Mapping[str, ServedModel] | None = None,
        limit: int | None = None,
        sample: int | None = None,
        attachments: Attachments | None = None,
    ) -> None:
        found = handlers.get(handler)
        if found is None:
            raise UnknownHandler(handler)
        model = models.get(handler.removeprefix(MODEL)) if models and handler.startswith(MODEL) else None
        attach, asked = () if attachments is None else attachments.columns, check_options(asked or {})
        prompts, id_column = _prompts(asked, model, mapping, attach), asked.get("id_column")
        then_prompts = stage_prompts(asked.get("then_prompt", ()), stages)
        content = Content(file, name)
        _check_expanded_size(content)
        if prompts is not None and "prompt" not in asked and not mapping.pairs:
            prompts = replace(prompts, lines=request_lines(content, options, model_given=True))
            if prompts.lines is not None:
                refuse_options({"attach": attach} | {each: each in asked for each in ("schema", "labels", "system")})
                id_column = id_column or ID_FIELD
        self.id_column, self.count = id_column, 0
        self._stages, self._store_columns = stages, asked.get("store_columns")
        self._findings = Findings()
        accepted = found.accepts if prompts is None else prompts.accepted
        required = frozenset(() if found.batched else found.required)
        wanted = wanted_columns(mapping, id_column, required, found.accepts, prompts, then_prompts.values())
        wanted = tuple(dict.fromkeys([*wanted, *attach]))
        self._table = Table(
            content, name, options, wanted, text_column(wanted, id_column), max_bytes=MAX_EXPANDED_BYTES
        )
        self._selection = RowSelection(
            name,
            self._table.kind,
            mapping,
            id_column,
            limit,
            required=required,
            accepted=accepted,
            prompts=prompts,
            decimal_comma=self._table.decimal_comma,
            then_prompts=then_prompts,
            attachments=attachments,
            model_bytes=None if model is None else MAX_MODEL_BYTES,  # the scheduler applies the configured limit
        )
        taken = arguments_taken(found.function, found.context, batched=found.batched)
        row = row_type(found.function) if found.batched else Any
        self._cells = TypedCells(taken, row, spreadsheet=self._table.kind == "xlsx")
        self._of_sample: dict[str, Any] = {}
        if sample is not None:
            integer(1, MAX_SAMPLE)(option("sample"), sample)
            check_sample(sample, asked.get("cheap_model"))
            rows = sum(1 for _ in islice(self._rows(), min(limit or MAX_ROWS + 1, MAX_ROWS + 1)))
            if rows > MAX_ROWS:
                raise InputError(name, "", _TOO_MANY_ROWS)
            self._table.only = drawn = draw(rows, sample)
            self._of_sample = {"input_rows": rows} | ({} if drawn is None else {SAMPLE: drawn})

    @property
    def meta(self) -> dict[str, Any]:
        """What the batch's metadata records about the rows."""
        return ({"notes": self.notes} if self.notes else {}) | self._of_sample

    @property
    def kind(self) -> str:
        """The file's format."""
        return self._table.kind

    @property
    def notes(self) -> list[str]:
        """What the user should know about the rows read so far, such as a column that is not sent to the model."""
        notes = () if self._selection.prompts is None else self._findings.notes.values()
        return [spell(each, field_spelling) for each in notes]

    def __iter__(self) -> Iterator[dict[str, Any]]:
        return (entry.arguments for entry in self._entries())

    def definition(self) -> dict[str, Any]:
        """Return the options to submit with `stored`. Columns are stored if the arguments alone would lack any."""
        options = definition_options(self._selection, self._stages)
        if not options and self._store_columns is None:
            self._store_columns = any(each.columns.keys() != each.arguments.keys() for each in self._entries())
        return options | ({"store_columns": True} if self._store_columns else {})

    def stored(self) -> Iterator[Mapping[str, Any]]:
        """Yield every row as it is submitted."""
        yield from stored_rows(self._entries(), self._selection) if self.definition() else self

    def blobs(self) -> Iterator[Blob]:
        """Yield the content of the rows' attachments, each once."""
        if (attachments := self._selection.attachments) is not None:
            yield from attachments.blobs(islice(self._table.rows(), self._selection.limit))

    def _entries(self) -> Iterator[InputEntry]:
        name, count = self._table.name, 0
        for count, entry in enumerate(entries(self._rows(), self._selection, self._findings), 1):
            if count > MAX_ROWS:
                raise InputError(name, "", _TOO_MANY_ROWS)
            try:
                typed = self._cells.convert(entry.arguments, decimal_comma=self._table.decimal_comma)
            except InvalidInput as error:
                raise InputError(name, f"row {entry.number}", str(error)) from error
            yield replace(entry, arguments=typed)
        if not count:
            raise InputError(name, "", "the file has no data rows")
        self.count = count

    def _rows(self) -> Iterator[Row]:
        if self.count:
            yield from self._table.rows()
            return
        size_bytes = 0
        for row in self._table.rows():
            size_bytes += len(msgspec.json.encode(row.values))
            if size_bytes > MAX_JSON_BYTES:
                reason = f"the rows of an upload may have at most {MAX_JSON_BYTES >> 20} MiB as JSON"
                raise InputError(self._table.name, "", reason)
            yield row

    def ids(self) -> list[str | int]:
        """Return each row's value in the id column, which must be unique."""
        check(self._table.rows, self._selection)
        ids = [entry.id for entry in entries(self._table.rows(), self._selection)]
        for number, each in enumerate(ids, 1):
            if len(str(each)) > MAX_ID_LENGTH:
                raise InputError(
                    self._table.name, f"row {number}", f"an id may have at most {MAX_ID_LENGTH} characters"
                )
        return ids


def first_rows(file: IO[bytes], name: str, options: TableOptions, count: int) -> list[dict[str, Any]]:
    """Return the values of up to `count` rows of an upload. Blocks, and raises `InputError`."""
    content = Content(file, name)
    _check_expanded_size(content)
    return [row.values for row in islice(Table(content, name, options, max_bytes=MAX_EXPANDED_BYTES).rows(), count)]


def _prompts(
    asked: Mapping[str, Any], model: ServedModel | None, mapping: ColumnMapping, attach: tuple[str, ...]
) -> Prompts | None:
    """Return how rows become prompts, or None to pass their columns."""
    given = asked.keys() & {"prompt", "system", "params", "schema", "labels"} | ({"attach"} if attach else set())
    if model is None:
        if not given:
            return None
        raise no_effect(min(given), "applies only to a model")
    prompts = prompts_of(BatchOptions(**asked), model, attaches=bool(attach), mapped=bool(mapping.pairs))
    return prompts and replace(prompts, task_rows=not given)


def _check_expanded_size(content: Content) -> None:
    """Refuse a small gzip file or workbook that expands to a huge one."""
    too_large = any(size > MAX_EXPANDED_BYTES for size in accumulate(map(len, content.chunks())))
    if not too_large:
        with content.open() as stream:
            try:
                with zipfile.ZipFile(stream) as archive:
                    too_large = sum(each.file_size for each in archive.infolist()) > MAX_EXPANDED_BYTES
            except (zipfile.BadZipFile, ValueError, NotImplementedError):
                return
    if too_large:
        raise InputError(content.name, "", f"an upload may expand to at most {MAX_EXPANDED_BYTES >> 20} MiB")

"""Write the rows of any batch, finished or not, for ``batch export`` and for the service's download."""

import asyncio
import tempfile
import threading
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import IO, Any, Final, Self

import msgspec

from wsaios.kernel.errors import WrongVersion
from wsaios.kernel.ids import decode
from wsaios.kernel.task import HandlerSpec
from wsaios.kernel.views import BatchView, RowResult
from wsaios.scheduler.api import requests
from wsaios.scheduler.planning.json_schema import schema_fields
from wsaios.scheduler.planning.schema_types import type_of
from wsaios.scheduler.service.inspect import ID_COLUMN
from wsaios.sdk.batch.result_files import in_thread
from wsaios.sdk.batch.row_ids import OriginalInput
from wsaios.sdk.trial.trial import sample_in
from wsaios.tables.output.formats import writer_for
from wsaios.tables.output.layout import INPUT_PREFIX, ResultLayout, error_text, free_name, free_names

Ask = Callable[[requests.Request[Any]], Awaitable[Any]]
_COLUMNS: Final = ("row", "id", "state", "result", "failure")
_READABLE_COLUMNS: Final = ("row", "result")
_INPUT_ID: Final = "input_id"
_PAGE_ROWS: Final = 1000
_encode_lines: Final = msgspec.json.Encoder().encode_lines
_decode_arguments: Final = msgspec.json.Decoder(dict[str, Any] | None).decode


class BatchExport:
    """The rows of one batch in input order, read a page at a time. Create it with `open`, and write it once.

    `states` counts the rows that have been read so far, by state.
    """

    def __init__(
        self, ask: Ask, batch: BatchView, layout: ResultLayout, names: Mapping[str, str], original: OriginalInput | None
    ) -> None:
        """`names` maps the input's columns to theirs in `layout`."""
        self._ask = ask
        self._batch = batch
        self._layout = layout
        self._readable = layout.own[-2:] == _READABLE_COLUMNS
        self._names = names
        self._original = original
        self._sample = sample_in(batch.meta, batch.rows)
        self._any_truncated = self._any_thinking = self._any_warning = False
        self.states: Counter[str] = Counter()

    @classmethod
    async def open(
        cls,
        ask: Ask,
        batch: BatchView,
        *,
        keep_columns: bool = False,
        keep_failed: bool = False,
        readable: bool = False,
        specs: Mapping[str, HandlerSpec] | None = None,
        original: OriginalInput | None = None,
    ) -> Self:
        """Find the columns.

        Args:
            ask: answers requests, and checks the caller's rights.
            batch: the batch to write.
            keep_columns: add the input's columns: those of `original`, or else those that the ledger has.
            keep_failed: add a column with each row's error as text.
            readable: write the layout for people: the input's columns first, and each row's error as text in place
                of its task's id, state and failure.
            specs: the scheduler's handlers. A model's schema applies to a batch that has none.
            original: the input file of a batch from ``batch run``.

        Raises:
            Forbidden: the caller may not read arguments.
            NotPossible: the arguments are needed, but later stages have replaced them.
        """
        fields = await ask(requests.BatchFields(decode(batch.id, "batch")))
        answer = None
        with suppress(WrongVersion):  # the owner is of an earlier release
            answer = await ask(requests.BatchResultType(decode(batch.id, "batch")))
        if fields is None and answer is None:
            last = (specs or {}).get(batch.then[-1].handler if batch.then else batch.handler)
            if last is not None and last.model is not None and last.model.schema is not None:
                fields, answer = schema_fields(last.model.schema), type_of(last.model.schema)
        id_column = batch.meta.get(ID_COLUMN, None if original is None else original.id_column)
        inputs: Sequence[str] = ()
        if keep_columns:
            inputs = await (_input_names(ask, batch) if original is None else asyncio.to_thread(original.columns))
        own = _READABLE_COLUMNS if readable else _COLUMNS
        if id_column is not None and not readable:
            own = (_INPUT_ID, *own)
        elif id_column is not None and id_column not in inputs:
            own = (free_name(id_column, (*own, *inputs, "error", "model"), INPUT_PREFIX), *own)
        names = free_names(inputs, own, INPUT_PREFIX)
        layout = ResultLayout.of(
            own,
            tuple(names.values()),
            fields or (),
            keep_failed=keep_failed or readable,
            names_model=batch.cascade is not None,
            answer=answer,
            originals=None if original is None else original.originals(names, "row"),
        )
        if readable:
            layout = msgspec.structs.replace(layout, leading=(*own[: own.index("row")], *layout.inputs))
        return cls(ask, batch, layout, names, original)

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield the rows as JSON Lines, a page at a time.

        Raises:
            InputError: the input file has changed in the meantime.
        """
        originals = None if self._original is None else self._original.rows()
        async for page in _pages(self._ask, self._batch, arguments=bool(self._names) and originals is None):
            inputs: list[tuple[str | int | None, Mapping[str, Any]]]
            if originals is None:
                inputs = [(row.input_id, _arguments(row)) for row in page]
            else:
                inputs = await asyncio.to_thread(list, islice(originals, len(page)))
            self.states.update(row.state for row in page)
            self._any_truncated |= any(row.truncated for row in page)
            self._any_thinking |= any(row.thinking for row in page)
            self._any_warning |= any(row.prompt_warning for row in page)
            yield _encode_lines([self._line(row, *given) for row, given in zip(page, inputs, strict=False)])
        if originals is not None:
            await asyncio.to_thread(next, originals, None)  # reading past the last row verifies the file

    async def write(self, path: Path, name: Path | None = None) -> list[str]:
        """Write the rows to `path`, in the format of the extension of `name` or else its own. Return warnings.

        Raises:
            MissingExtra: the format's library is not installed.
            InvalidInput: the format cannot hold that many rows or columns.
        """
        write_table = writer_for(name or path, self._batch.rows, self._layout.width)
        if write_table is None:
            with path.open("wb") as file:
                await self._copy_lines(file)
            return []
        with tempfile.TemporaryFile(dir=path.parent) as file:
            await self._copy_lines(file)
            stop = threading.Event()
            table = self._layout.table(
                file,
                stop,
                any_truncated=self._any_truncated,
                any_thinking=self._any_thinking,
                any_warning=self._any_warning,
            )
            return await in_thread(lambda: write_table(table, path), stop)

    async def _copy_lines(self, file: IO[bytes]) -> None:
        async for chunk in self.lines():
            await asyncio.to_thread(file.write, chunk)

    def _line(self, row: RowResult, input_id: str | int | None, inputs: Mapping[str, Any]) -> dict[str, Any]:
        layout, failure = self._layout, row.failure
        number = row.row if self._sample is None else self._sample[row.row - 1]
        result = msgspec.Raw(row.result) if row.result else None
        line: dict[str, Any] = dict.fromkeys(layout.leading)
        if self._readable:
            line |= {"row": number, "result": result}
        else:
            details = None if failure is None else msgspec.structs.asdict(failure)
            line |= {"row": number, "id": row.id, "state": row.state, "result": result, "failure": details}
        if layout.own[0] != "row":
            line[layout.own[0]] = input_id
        if layout.model is not None:
            line[layout.model] = row.model or None
        if row.truncated:
            line[layout.truncated] = True
        if row.prompt_warning:
            line[layout.prompt_warning] = row.prompt_warning
        if row.thinking:
            line[layout.thinking] = row.thinking
        line.update((column, inputs[name]) for name, column in self._names.items() if name in inputs)
        if layout.error is not None:
            line[layout.error] = failure and error_text(failure.kind or row.state.capitalize(), failure.message)
            if self._readable and failure is None and row.state != "succeeded":
                line[layout.error] = row.state.capitalize()  # this layout has no other column that would say so
        return line


async def _input_names(ask: Ask, batch: BatchView) -> list[str]:
    """Return the names of all rows' inputs, in order of first appearance."""
    found: dict[str, None] = {}
    async for page in _pages(ask, batch, arguments=True):
        for row in page:
            found.update(dict.fromkeys(_arguments(row)))
    # Like a results file, the export has an id column named `id` only once.
    return [name for name in found if not name == batch.meta.get(ID_COLUMN) == "id"]


async def _pages(ask: Ask, batch: BatchView, *, arguments: bool) -> AsyncIterator[list[RowResult]]:
    number, after = decode(batch.id, "batch"), 0
    while page := await ask(requests.BatchRowsOf(number, after, _PAGE_ROWS, arguments)):
        yield page
        after = page[-1].row


def _arguments(row: RowResult) -> dict[str, Any]:
    return (_decode_arguments(row.arguments) if row.arguments else None) or {}

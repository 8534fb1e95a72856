"""Remember the texts that were read from files such as PDFs, so that a later command need not parse those files again.

A file's text is already in the ledger, as one column of a batch's row or of a row in a run's input. So its record only
points to that cell. If no row has the text, `StoredText.row` is 0, and the record itself has the text in its `details`.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.calls import check_integer
from wsaios.kernel.batches.stored_text import (
    STORED_TEXTS,
    TEXT_BYTES_PER_REQUEST,
    TEXTS_PER_REQUEST,
    StoredText,
    TextEntry,
    text_link,
    text_records,
)
from wsaios.kernel.errors import InvalidInput, UnknownRun
from wsaios.kernel.ids import IdRange, decode, encode
from wsaios.kernel.ports.ledger import RecordsByKey, RunsById
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler import requests
from wsaios.scheduler.service.inspection.task_inputs import stored_columns
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.records import RecordService

_decode: Final = msgspec.msgpack.Decoder(TextEntry).decode


class TextService:
    """Keeps each text once for a tenant, with the batch or run that stored it last."""

    def __init__(self, reads: AsyncReads, records: RecordService) -> None:
        self._reads = reads
        self._records = records

    async def store(self, batch: Batch, texts: Sequence[StoredText]) -> None:
        """Remember texts until the batch is deleted. Raises `InvalidInput` for too many, or for a row that it lacks."""
        work = encode(batch.id, "batch")
        entries = [TextEntry(work, stored, _task_of(batch, stored.row) if stored.row else 0) for stored in texts]
        await self._write(batch.tenant, entries)

    async def store_with_run(self, request: requests.StoreRunTexts) -> None:
        """Remember the texts in a run's input, until the run is pruned. Raises `UnknownRun` or `InvalidInput`."""
        work = encode(request.run, "run")
        answer = await self._reads.asked(RunsById((request.run,)))
        if not answer.runs:
            raise UnknownRun(work)
        entries = [TextEntry(work, stored, input_name=request.input_name) for stored in request.texts]
        await self._write(answer.runs[0].tenant, entries)

    async def _write(self, tenant: str, entries: list[TextEntry]) -> None:
        check_integer("texts", len(entries), 1, TEXTS_PER_REQUEST)
        by_key = {tenant_key(tenant, entry.stored.key): entry for entry in entries}
        replaced = await self._records.get(STORED_TEXTS, list(by_key))
        changes = [text_link(_decode(record.value).work, record.key, None) for record in replaced]
        for entry in by_key.values():
            changes += text_records(tenant, entry)
        await self._records.write(changes)

    async def find(self, tenant: str, keys: Sequence[str]) -> list[StoredText | None]:
        """Return what `find_texts` does."""
        return await find_texts(self._reads, tenant, keys)


async def find_texts(reads: AsyncReads, tenant: str, keys: Sequence[str]) -> list[StoredText | None]:
    """Return each key's text, or None if it is unknown.

    The list ends early once it has `TEXTS_PER_REQUEST` items or `TEXT_BYTES_PER_REQUEST`. The caller then asks again
    for the remaining keys.
    """
    names = tuple(tenant_key(tenant, key) for key in keys[:TEXTS_PER_REQUEST])
    answer = await reads.asked(RecordsByKey(STORED_TEXTS, names, 0))
    entries = {record.key: _decode(record.value) for record in answer.records}
    payloads = await reads.payloads([entry.task for entry in entries.values() if entry.task])
    cells = await _cells_of_runs(reads, entries)
    texts: list[StoredText | None] = []
    size_bytes = 0
    for name in names:
        entry = entries.get(name)
        stored = None if entry is None else entry.stored
        if entry is not None and entry.stored.row:
            cell = cells.get(name)
            if entry.task:
                cell = (stored_columns(payloads.get(entry.task)) or {}).get(entry.stored.column)
            stored = replace(entry.stored, text=cell) if isinstance(cell, str) else None
        texts.append(stored)
        size_bytes += 0 if stored is None else len(stored.details) + len(stored.text.encode())
        if size_bytes >= TEXT_BYTES_PER_REQUEST:
            break
    return texts


async def _cells_of_runs(reads: AsyncReads, entries: Mapping[str, TextEntry]) -> dict[str, object]:
    """Return the cells that entries refer to in the inputs of runs. Inputs can be large, so one is read at a time."""
    by_input = defaultdict[tuple[str, str], dict[str, StoredText]](dict)
    for key, entry in entries.items():
        if entry.input_name:
            by_input[entry.work, entry.input_name][key] = entry.stored
    cells = {}
    for (work, input_name), texts in by_input.items():
        answer = await reads.asked(RunsById((decode(work, "run"),)))
        with suppress(LookupError, TypeError):  # the run has been pruned, or has no such rows
            rows = msgspec.json.decode(answer.runs[0].input)[input_name]
            for key, stored in texts.items():
                cells[key] = rows[stored.row - 1][stored.column]
    return cells


def _task_of(batch: Batch, row: int) -> int:
    """Return the task id of a batch's row, counted from 1."""
    index = row - 1
    for first, length in batch.ranges:
        if 0 <= index < length:
            return IdRange(first, length).at(index)
        index -= length
    raise InvalidInput("row", f"the batch has no row {row}")

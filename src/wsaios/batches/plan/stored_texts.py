"""Take the texts of documents from the ledger, and give it those that were parsed.

A text that a row has is stored as a reference to that row. A fault here only costs the time of parsing a file again.
"""

import asyncio
import zlib
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.batches.plan.own_loop import on_own_loop
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.stored_text import TEXT_BYTES_PER_REQUEST, TEXTS_PER_REQUEST, StoredText
from wsaios.kernel.task import DEFAULT_TENANT, MAX_PAYLOAD_BYTES
from wsaios.ledger.location import locate
from wsaios.scheduler.api.requests import StoredTextsOf, StoreRunTexts, StoreTexts
from wsaios.scheduler.service.async_reads import AsyncReads
from wsaios.scheduler.service.stored_texts import find_texts
from wsaios.tables.documents.document import Document
from wsaios.tables.files.documents import TEXT_COLUMN, DocumentTable
from wsaios.tables.formats.header import folded

AskForTexts = Callable[[StoredTextsOf], Coroutine[Any, Any, list[StoredText | None]]]
_MAX_CELL_BYTES: Final = MAX_PAYLOAD_BYTES - (1 << 16)
"""A larger row is stored without its columns."""


class _Details(msgspec.Struct, frozen=True, array_like=True):
    """A document, without its text if a row has that. A fallback that is a part of the text is given by its bounds."""

    document: Document
    checksum: int
    fallback_bounds: tuple[int, int]


class TextFinder:
    """Finds stored texts for the planner, which blocks. `ask` runs on `loop`, or else on a loop of its own."""

    def __init__(self, ask: AskForTexts, loop: asyncio.AbstractEventLoop | None = None) -> None:
        self._ask = ask
        self._loop = loop

    @classmethod
    def in_ledger(cls, url: str) -> "TextFinder":
        """Return a finder that only reads the ledger, and creates none."""

        async def ask(request: StoredTextsOf) -> list[StoredText | None]:
            location = locate(url)
            if not location.remote and (location.path is None or not location.path.exists()):
                return []
            ledger = ledger_of(url, Settings())
            try:
                reads = await asyncio.to_thread(ledger.reads)
                return await find_texts(AsyncReads(reads, asyncio.to_thread), DEFAULT_TENANT, request.keys)
            finally:
                await asyncio.to_thread(ledger.close)

        return cls(ask)

    def __call__(self, keys: list[str]) -> Iterator[tuple[str, Document, bool]]:
        """Yield the documents as `FindTexts` says."""
        done = 0
        with suppress(WsaiosError, msgspec.DecodeError):
            while done < len(keys) and (page := self._page(keys[done : done + TEXTS_PER_REQUEST])):
                done += len(page)
                for stored in filter(None, page):
                    if (document := _document_of(stored)) is not None:
                        yield stored.key, document, bool(stored.row)

    def _page(self, keys: list[str]) -> list[StoredText | None]:
        if self._loop is not None:
            return asyncio.run_coroutine_threadsafe(self._ask(StoredTextsOf(keys)), self._loop).result()
        return on_own_loop(self._ask(StoredTextsOf(keys)))


async def store_texts(
    table: DocumentTable,
    numbers: Sequence[int],
    batch: int,
    ask: Callable[[StoreTexts], Awaitable[None]],
    *,
    with_unsent: bool,
) -> None:
    """Store the parsed texts with a batch whose rows have these `numbers` in the table.

    Without `with_unsent`, no text is passed on that the rows do not have.
    """
    await _send(_to_store(table, numbers, with_unsent=with_unsent), lambda page: ask(StoreTexts(batch, page)))


async def store_run_texts(
    table: DocumentTable,
    run: int,
    input_name: str,
    ask: Callable[[StoreRunTexts], Awaitable[None]],
    *,
    with_unsent: bool,
) -> None:
    """Do the same for a workflow run, whose input of this name has the table's readable rows.

    Texts that were found move to this run too, so that the next command reads one run's input and not those of many.
    """
    await _send(_in_input(table, with_unsent=with_unsent), lambda page: ask(StoreRunTexts(run, input_name, page)))


async def _send(texts: Iterator[StoredText], send_page: Callable[[list[StoredText]], Awaitable[None]]) -> None:
    pages = _pages(texts)
    with suppress(WsaiosError):  # such as from a scheduler of an earlier release
        while page := await asyncio.to_thread(next, pages, None):
            await send_page(page)


def _in_input(table: DocumentTable, *, with_unsent: bool) -> Iterator[StoredText]:
    keys = table.texts.found | table.texts.unstored
    column = _text_column(table)
    readable = (row.number for row in table.rows() if not row.failure)
    for position, number in enumerate(readable, 1):
        if (key := keys.get(number - 1)) is not None and table.has_own_text(number):
            details = _details_of(table.texts.get(number - 1), is_in_row=True)
            if with_unsent or not details.document.fallback:
                yield StoredText(key, msgspec.msgpack.encode(details), position, column)


def _text_column(table: DocumentTable) -> str:
    return next((name for name in table.wanted if folded(name) == TEXT_COLUMN), TEXT_COLUMN)


def _to_store(table: DocumentTable, numbers: Sequence[int], *, with_unsent: bool) -> Iterator[StoredText]:
    texts = table.texts
    rows = {number - 1: row for row, number in enumerate(numbers, 1) if table.has_own_text(number)}
    column = _text_column(table)
    # Beside attachments, a row has its text both as a column and in its messages.
    most_bytes = _MAX_CELL_BYTES // 2 if table.attaches_files else _MAX_CELL_BYTES
    keys = texts.unstored | {index: key for index, key in texts.copied.items() if index in rows}
    for index, key in keys.items():
        document = texts.get(index)
        row = rows.get(index, 0) if len(msgspec.json.encode(document.text)) <= most_bytes else 0
        details = _details_of(document, is_in_row=bool(row))
        has_unsent = bool(details.document.text or details.document.fallback)
        if (row or index in texts.unstored) and (with_unsent or not has_unsent):
            texts.mark_stored(index, key, is_in_row=bool(row))
            yield StoredText(key, msgspec.msgpack.encode(details), row, column)


def _pages(texts: Iterator[StoredText]) -> Iterator[list[StoredText]]:
    page = []
    size_bytes = 0
    for stored in texts:
        if len(stored.details) <= TEXT_BYTES_PER_REQUEST:
            page.append(stored)
            size_bytes += len(stored.details)
        if len(page) == TEXTS_PER_REQUEST or size_bytes >= TEXT_BYTES_PER_REQUEST:
            yield page
            page = []
            size_bytes = 0
    yield page


def _details_of(document: Document, *, is_in_row: bool) -> _Details:
    checksum = zlib.crc32(document.text.encode())
    bounds = (0, 0)
    if (start := document.text.find(document.fallback)) >= 0:
        bounds = (start, start + len(document.fallback))
        document = replace(document, fallback="")
    return _Details(replace(document, text="") if is_in_row else document, checksum, bounds)


def _document_of(stored: StoredText) -> Document | None:
    """Return a stored document, or None if its row has another text."""
    details = msgspec.msgpack.decode(stored.details, type=_Details)
    text = stored.text or details.document.text
    if zlib.crc32(text.encode()) != details.checksum:
        return None
    return replace(
        details.document, text=text, fallback=details.document.fallback or text[slice(*details.fallback_bounds)]
    )

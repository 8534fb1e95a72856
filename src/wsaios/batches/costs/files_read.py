"""Read the lists of files that a batch's functions have opened, and hand them on to a batch that keeps its results."""

from contextlib import suppress
from itertools import batched
from typing import Final

import msgspec

from wsaios.batches.results.reader import Ask
from wsaios.kernel.batches.reuse import WRITTEN, files_key
from wsaios.kernel.batches.stored_text import TEXTS_PER_REQUEST, StoredText
from wsaios.kernel.errors import UnknownBatch
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.requests import BatchStatusOf, StoredTextsOf, StoreTexts

Files = dict[str, str]
"""The digest of each file, by its name in the project."""
_PAGE_FILES: Final = 5000
_MIXED: Final = "mixed"
"""Stands for the digest of a file that was read in two versions, so that neither counts as unchanged."""
_decode_page: Final = msgspec.json.Decoder(Files).decode


async def files_read(ask: Ask, batch: Batch | BatchView) -> Files:
    """Return the files on which the results of a batch's functions depend, including the results that it has kept."""
    pages = await _pages(ask, batch, is_kept=False) if "file_pages" in batch.meta else []
    if "files_from" in batch.meta:
        pages += await _pages(ask, batch, is_kept=True) or [await _files_of_earlier(ask, batch)]
    files: Files = {}
    for page in pages:
        for name, digest in page.items():
            if (known := files.setdefault(name, digest)) != digest:
                files[name] = WRITTEN if WRITTEN in {known, digest} else _MIXED
    return files


async def copy_kept_files(ask: Ask, batch: Batch) -> None:
    """Store the files of the results that a batch keeps with that batch, so that the earlier one may be deleted."""
    if "files_from" not in batch.meta or await _pages(ask, batch, is_kept=True):
        return
    files = await _files_of_earlier(ask, batch)
    pages = [dict(page) for page in batched(files.items(), _PAGE_FILES, strict=False)] or [{}]
    # The first page comes last, so that an interrupted copy isn't found.
    for number, page in reversed(list(enumerate(pages))):
        key = files_key(name_of(batch), number, is_kept=True)
        await ask(StoreTexts(batch.id, [StoredText(key, msgspec.json.encode(page))]))


async def _files_of_earlier(ask: Ask, batch: Batch | BatchView) -> Files:
    with suppress(UnknownBatch):
        return await files_read(ask, await ask(BatchStatusOf(decode(batch.meta["files_from"], "batch"))))
    return {}


async def _pages(ask: Ask, batch: Batch | BatchView, *, is_kept: bool) -> list[Files]:
    pages: list[Files] = []
    while True:
        numbers = range(len(pages), len(pages) + TEXTS_PER_REQUEST)
        keys = [files_key(name_of(batch), number, is_kept=is_kept) for number in numbers]
        for stored in await ask(StoredTextsOf(keys, batch.tenant)):
            if stored is None:
                return pages
            pages.append(_decode_page(stored.details))


def name_of(batch: Batch | BatchView) -> str:
    """Return a batch's id as text."""
    return batch.id if isinstance(batch, BatchView) else encode(batch.id, "batch")

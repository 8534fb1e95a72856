"""Find the pages of a file that need recognition, and put the recognised texts in their place."""

import io
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from wsaios.kernel.errors import InputError
from wsaios.tables.documents.document import Document, Pages, Scan, unread_parts

MAX_SCANS: Final = 2000
"""The limit on the pages to recognise in one file. A large feeder holds 500 sheets."""
_TIFF_SIGNATURES: Final = (b"II*\0", b"MM\0*", b"II+\0", b"MM\0+")


def pages_of_image(data: bytes) -> Pages:
    """Return the pages of an image file. Only a TIFF has several. Raises whatever Pillow raises."""
    count = 1
    if data.startswith(_TIFF_SIGNATURES):
        from PIL.TiffImagePlugin import TiffImageFile  # noqa: PLC0415 - needs an extra

        count = TiffImageFile(io.BytesIO(data)).n_frames
    numbers = list(range(1, count + 1))
    return Pages([""] * count, [Scan(number, "scanned") for number in numbers], {"scanned": numbers})


def pending(document: Document, name: str) -> Document:
    """Return a document with a placeholder for each page to recognise. Raises `InputError` for too many."""
    if document.pages is None:
        return document
    scans = document.pages.scans
    if len(scans) > MAX_SCANS:
        raise InputError(name, "", f"the file has {len(scans):,} pages to recognise; the limit is {MAX_SCANS:,}")
    placeholders = {scan.number: Document(f"[page {scan.number} is not recognised yet]") for scan in scans}
    return replace(with_recognised(document, placeholders), pages=document.pages)


def with_recognised(document: Document, recognised: Mapping[int, Document]) -> Document:
    """Return a `pending` document with the texts of its pages, by number. A page without one stays unread."""
    if (pages := document.pages) is None:
        return document
    texts = list(pages.texts)
    unread = {kind: list(numbers) for kind, numbers in pages.unread.items()}
    with_text = [scan for scan in pages.scans if recognised[scan.number].text]
    for scan in with_text:
        texts[scan.number - 1] = _page_text(scan, recognised[scan.number].text)
        unread[scan.kind].remove(scan.number)
    failure = next((page.failure for page in recognised.values() if page.failure), "")
    text = "\n\n".join(texts).lstrip("\n").rstrip()
    if not text:
        return Document(failure=failure or "no text was recognised in the file", is_scan=True)
    return replace(
        document,
        text=text,
        unread=unread_parts(unread, pages.other_unread),
        is_scan=len(with_text) < len(pages.scans),
        note=f"a page was not recognised, because {failure}" if failure else document.note,
        is_provisional=document.is_provisional or bool(failure),
        is_recognised=bool(with_text),
        pages=None,
    )


def _page_text(scan: Scan, recognised: str) -> str:
    """Return the recognised text, and then the page's own lines that it lacks, such as a stamp that was misread."""
    letters = "".join(recognised.split())
    missing = (line for line in scan.own_lines if "".join(line.split()) not in letters)
    return "\n".join([recognised, *missing])

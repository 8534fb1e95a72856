"""The pages that a table's documents need recognised, and their pictures."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, NamedTuple

from wsaios.kernel.errors import InputError
from wsaios.tables.content import Content
from wsaios.tables.documents.document import Document
from wsaios.tables.documents.reading import Picture, render_page
from wsaios.tables.files.reader_process import ReaderCrashed, ReaderProcess

_CRASHED: Final = Picture(failure="the library that draws it crashed or ran out of memory; save the file again")
_CHANGED: Final = Picture(failure="the file was changed while it was read; run again")


class ScannedPage(NamedTuple):
    """One page. `key` identifies the file's bytes, whose `digest` this is, the page and the recogniser's version."""

    key: str
    path: Path
    digest: str | None
    number: int


Recognise = Callable[[Sequence[ScannedPage]], Iterable[tuple[str, Document]]]
"""Yields the key of each page with its text, or with the reason why it has no picture."""


def pictures_of(pages: Iterable[ScannedPage]) -> Iterator[tuple[ScannedPage, Picture]]:
    """Yield the picture of each page. A child process draws them, so that a library's crash fails only that page."""
    with closing(_Renderer()) as renderer:
        for page in pages:
            picture = renderer.render(page)
            yield page, picture if _is_unchanged(page) else _CHANGED


def _is_unchanged(page: ScannedPage) -> bool:
    with suppress(InputError):
        return Content(page.path, page.path.name).digest() == page.digest
    return False


class _Renderer:
    """Replaces its process after a crash. If none can be started, it draws the pages itself."""

    def __init__(self) -> None:
        self._process: ReaderProcess | None = None
        self._can_start = True

    def render(self, page: ScannedPage) -> Picture:
        if self._process is None and self._can_start:
            self._start()
        if self._process is None:
            return render_page(page.path, page.number)
        try:
            return self._process.render(page.path, page.number)
        except ReaderCrashed:
            self.close()
            return _CRASHED

    def _start(self) -> None:
        with suppress(OSError):
            self._process = ReaderProcess()
        self._can_start = self._process is not None and self._process.wait_until_ready()
        if not self._can_start:
            self.close()

    def close(self) -> None:
        if self._process is not None:
            self._process.close()
            self._process = None

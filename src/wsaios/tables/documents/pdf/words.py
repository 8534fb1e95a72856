"""Find the words of a PDF's pages and their positions, with pdfium."""

import ctypes
import math
import re
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from typing import Any, Final

import pypdfium2
from pypdfium2 import raw

from wsaios.tables.documents.pdf.lines import UNKNOWN, Span
from wsaios.tables.documents.pdf.unseen_amounts import AMOUNT, has_unseen_amount

MAX_PAGE_CHARS: Final = 200_000
PDFIUM_LOCK: Final = threading.Lock()
"""pdfium must not be called from two threads at once, even for different documents."""
_PAGES_PER_OPENING: Final = 200
"""pdfium keeps the fonts and pictures of each page until the document is closed."""
_WORD: Final = re.compile(r"[^\s\0]+")
_HYPHENS: Final = str.maketrans("\x02\ufffe", "--")
"""What pdfium writes for a hyphen at the end of a line."""
_MAX_SKEW_DEGREES: Final = 5
_MARGIN_SHARE: Final = 0.1
"""The share of a page, on each side, where courts and signing services put their stamps."""
# These are shares of the font's size.
_MAX_LETTER_GAP: Final = 0.25
_MAX_LETTER_SHIFT: Final = 0.12
_MAX_MEAN_WIDTH: Final = 0.75
_Extent = tuple[float, float, tuple[float, float]]
"""Where a character starts and ends in the direction of its line, and its other two edges."""


class WordReader:
    """Reads the pages of one document. It must be closed."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._document: Any = None
        self._open_pages: dict[int, tuple[Any, Any]] = {}
        """The last page and its characters, by index. They are kept because several checks read each page."""
        self._page_cleanup = ExitStack()

    def words(self, index: int, *, marks_unknown: bool = False) -> list[Span]:
        """Return a page's words in the order in which they are drawn. Raises whatever pdfium raises.

        pdfium gives the font's own code for a character that it cannot decode. `marks_unknown` gives `UNKNOWN`.
        """
        if index % _PAGES_PER_OPENING == 0:
            self.close()
        with self._opened(index) as (_, text_page):
            return list(_Characters(text_page, marks_unknown=marks_unknown).words())

    def has_unseen_amount(self, index: int, text: str) -> bool:
        """Return whether a page with this text has an amount that it does not show. Raises whatever pdfium raises."""
        if not AMOUNT.search(text):
            return False
        with self._opened(index) as (page, text_page):
            try:
                return has_unseen_amount(page, text_page, _text_of(text_page))
            finally:
                self._close_page()  # the search has changed it

    def has_only_margin_text(self, index: int) -> bool:
        """Return whether a page has characters, but none between its margins. Raises whatever pdfium raises."""
        with self._opened(index) as (page, text_page):
            left, bottom, right, top = page.get_bbox()
            margin_x = _MARGIN_SHARE * (right - left)
            margin_y = _MARGIN_SHARE * (top - bottom)
            body = text_page.get_text_bounded(left + margin_x, bottom + margin_y, right - margin_x, top - margin_y)
            return text_page.count_chars() > 0 and not body.strip()

    def close(self) -> None:
        """Release pdfium's memory."""
        with PDFIUM_LOCK:
            self._close_page()
            if self._document is not None:
                self._document.close()
                self._document = None

    @contextmanager
    def _opened(self, index: int) -> Iterator[tuple[Any, Any]]:
        """Yield a page and its characters, while no other thread uses pdfium."""
        with PDFIUM_LOCK:
            if self._document is None:
                self._document = pypdfium2.PdfDocument(self._data)
            if index not in self._open_pages:
                self._close_page()
                page = self._page_cleanup.enter_context(closing(self._document[index]))
                text_page = self._page_cleanup.enter_context(closing(page.get_textpage()))
                self._open_pages[index] = (page, text_page)
            yield self._open_pages[index]

    def _close_page(self) -> None:
        self._open_pages.clear()
        self._page_cleanup.close()


def _text_of(text_page: Any) -> str:
    """Return a page's characters, each at pdfium's index."""
    count = text_page.count_chars()
    if count > MAX_PAGE_CHARS:
        raise ValueError("the page has too many characters")
    text: str = text_page.get_text_range()
    if len(text) == count:
        return text
    return "".join(chr(raw.FPDFText_GetUnicode(text_page.raw, index)) for index in range(count))


class _Characters:
    """The characters of one page. Calls of pdfium are slow, so a plain word is measured only at its ends."""

    def __init__(self, text_page: Any, *, marks_unknown: bool) -> None:
        self._page = text_page.raw
        text = _text_of(text_page)
        if marks_unknown:
            text = "".join(UNKNOWN if self._is_unknown(index, sign) else sign for index, sign in enumerate(text))
        self._text: str = text.translate(_HYPHENS)
        self._box = raw.FS_RECTF()
        self._matrix = raw.FS_MATRIX()
        self._x = ctypes.c_double()
        self._y = ctypes.c_double()
        self._angle = 0
        self._size = 1.0
        self._line = 0.0
        self._edges = (0.0, 0.0)

    def words(self) -> Iterator[Span]:
        """Yield the words, in parts where their characters do not stand side by side."""
        for match in _WORD.finditer(self._text):
            start, end = match.span()
            while start < end:
                word = self._word(start, end)
                start += len(word.text)
                yield word

    def _is_unknown(self, index: int, character: str) -> bool:
        if ord(character) in _HYPHENS:  # a glyph that the font maps to NUL looks the same
            return not raw.FPDFText_IsHyphen(self._page, index)
        return character != " " and bool(raw.FPDFText_HasUnicodeMapError(self._page, index))

    def _word(self, start: int, end: int) -> Span:
        """Return the characters from `start` on that stand side by side, up to `end`."""
        left, right, edges = self._extent(start, self._angle)
        if edges != self._edges:  # otherwise it has the font and the line of the word before it
            left, right, edges = self._start_line(start)
        angle = self._angle
        size = self._size
        word = Span(self._text[start:end], left, right, self._line, size, start, angle)
        word.follows_space = self._text[start - 1 : start] == " "
        if angle % 90:
            return word
        if word.text.isalpha():
            _, last_right, last_edges = self._extent(end - 1, angle)
            if last_edges == edges and 0 < last_right - left < _MAX_MEAN_WIDTH * size * (end - start):
                word.right = last_right
                return word
        gap = _MAX_LETTER_GAP * size
        for index in range(start + 1, end):
            next_left, next_right, next_edges = self._extent(index, angle)
            shift = 0.0 if next_edges == edges else self._baseline(index, angle) - word.baseline
            if abs(shift) > _MAX_LETTER_SHIFT * size or not left - gap <= next_left <= word.right + gap:
                word.text = self._text[start:index]
                break
            left = next_left
            word.right = next_right
        return word

    def _start_line(self, index: int) -> _Extent:
        """Measure the direction, the size and the baseline of a character, and return its extent."""
        matrix = self._matrix
        raw.FPDFText_GetMatrix(self._page, index, matrix)
        font_size = raw.FPDFText_GetFontSize(self._page, index)
        degrees = round(math.degrees(math.atan2(matrix.b, matrix.a))) + (180 if font_size < 0 else 0)
        upright = round(degrees / 90) * 90
        self._angle = (upright if abs(degrees - upright) <= _MAX_SKEW_DEGREES else degrees) % 360
        left, right, self._edges = extent = self._extent(index, self._angle)
        # A bitmap font may have its scale in its glyphs, and a tiny size.
        size = abs(font_size) * math.hypot(matrix.c, matrix.d)
        self._size = size if 2 * size > right - left else max(abs(self._edges[1] - self._edges[0]), right - left, 1.0)
        self._line = self._baseline(index, self._angle)
        return extent

    def _extent(self, index: int, angle: int) -> _Extent:
        box = self._box
        raw.FPDFText_GetLooseCharBox(self._page, index, box)
        match angle:
            case 90:
                return box.bottom, box.top, (box.left, box.right)
            case 180:
                return -box.right, -box.left, (box.bottom, box.top)
            case 270:
                return -box.top, -box.bottom, (box.left, box.right)
        return box.left, box.right, (box.bottom, box.top)

    def _baseline(self, index: int, angle: int) -> float:
        raw.FPDFText_GetCharOrigin(self._page, index, self._x, self._y)
        radians = math.radians(angle)
        return self._x.value * math.sin(radians) - self._y.value * math.cos(radians)

"""Decide whether the text of a page in drawing order misrepresents its tables.

A page without such a fault keeps that text exactly, because an answer is paid for by its text.
"""

import re
import unicodedata
from collections import Counter
from collections.abc import Iterator
from itertools import pairwise
from statistics import median
from typing import Final

from wsaios.tables.documents.formatting import RAISED
from wsaios.tables.documents.pdf.columns import is_phrase
from wsaios.tables.documents.pdf.lines import COLONS, Line, Span, sections_of

RIGHT_TO_LEFT: Final = re.compile(r"[\u0590-\u08ff\ufb1d-\ufdcf\ufdf0-\ufdff\ufe70-\ufefc]")
_LETTERS: Final = re.compile(r"[^\W\d_]{2,}")
_MAX_LOST_SHARE: Final = 0.02
_MIN_MISPLACED_LINES: Final = 2
_MIN_BLOCK_LINES: Final = 4
_PROSE_SHARE: Final = 0.4
_LIST_MARK: Final = re.compile(r"\W|o|[(\[]?(?:\d{1,3}|[A-Za-z]{1,2}|[ivxIVX]+)[.)\]]|\d{1,2}(?:\.\d{1,2})*\.?")
_PAGE_NUMBER: Final = re.compile(r"\W*(?:[Pp]age |[A-Z]-)?\d{1,4}(?: ?/ ?\d{1,3})?\W*")
_NUMBER_EDGE: Final = re.compile(r"(?<=[\d%)€])(?=[-($€£]?\d)|(?<=\d)(?=[^\W_])|(?<=[^\W_])(?=\d)")
_DIGIT: Final = re.compile(r"\d")
_MAX_GLUED_CHARS: Final = 200
_MIN_TEXT_COLUMNS: Final = 3
"""Two columns without values or labels are often two addresses, which are right one after the other."""
_NEARBY_ROWS: Final = 3
_ALIGNED_POINTS: Final = 1.5
_MAX_JUSTIFIED_GAP: Final = 3.1
"""A multiple of the font's size: five spaces of a typewriter."""
_MAX_ROW_DISTANCE: Final = 2.5
"""Likewise. A running head stands further from the text."""
_PADDED_SHARE: Final = 0.85


class DrawnText:
    """The text that pypdf has found on a page."""

    def __init__(self, text: str) -> None:
        self._words = set(text.split())
        self._widths = {squeezed(line): len(line.rstrip()) for line in text.splitlines()}
        self._lines = "\n".join(self._widths)
        self._whole = squeezed(text)

    def misrepresents(self, blocks: list[list[Line]]) -> bool:
        """Return whether it has glued numbers, a torn row, or no sign of an empty cell before a filled one."""
        if self.glues_numbers(blocks):
            return True
        return any(self._tears_a_row(table) or self._hides_an_empty_cell(table) for table in _tables(blocks))

    def glues_numbers(self, blocks: list[list[Line]]) -> bool:
        """Return whether one of its words joins a number to the text of another cell."""
        lines = [line for block in blocks for line in block]
        shown = {word for line in lines for cell in line for word in _words(cell)}
        cells = [_words(cell) for line in lines for cell in _without_list_mark(line)]
        starts = tuple({words[0] for words in cells})
        ends = {words[-1] for words in cells}
        for word in filter(_DIGIT.search, self._words - shown):
            for edge in _NUMBER_EDGE.finditer(word[:_MAX_GLUED_CHARS]):
                is_joined = word[: edge.start()] in ends and word.startswith(starts, edge.start())
                if is_joined and not any(word in other for other in shown):
                    return True
        return False

    def _tears_a_row(self, table: list[Line]) -> bool:
        for index, row in enumerate(table):
            if squeezed("".join(cell.text for cell in row)) in self._lines:
                continue
            is_grid = any(aligned_cells(row, other) >= _MIN_TEXT_COLUMNS for other in _nearby(table, index))
            is_grid = is_grid and not all(map(is_phrase, row))
            if any(self._separates(*pair) for pair in pairwise(row) if is_grid or _is_labelled(*pair)):
                return True
        return False

    def _separates(self, cell: Span, following: Span) -> bool:
        first = squeezed(cell.text)
        second = squeezed(following.text)
        if first.endswith(":") and not following.is_value and first + second in self._whole:
            return False  # as in a contract's signature, where the name follows on the next line
        return first + second not in self._lines and first in self._whole and second in self._whole

    def _hides_an_empty_cell(self, table: list[Line]) -> bool:
        fullest = max(table, key=len)
        for index, row in enumerate(table):
            if len(row) > 1 or row[0].is_value:
                others = [fullest, *_nearby(table, index)]
                if any(_skips_a_cell(row, other) and not self._pads(row, other) for other in others):
                    return True
        return False

    def _pads(self, row: Line, other: Line) -> bool:
        """Return whether a row has its spaces already, as in a report that is typed in a fixed-width font."""
        char_width = sum(cell.right - cell.left for cell in row) / sum(len(cell.text) for cell in row)
        chars = self._widths.get(squeezed("".join(cell.text for cell in row)), 0)
        start = min(row[0].left, other[0].left) if any(cell.is_value for cell in row) else row[0].left
        return chars * char_width >= _PADDED_SHARE * (row[-1].right - start)


def is_drawn_out_of_order(blocks: list[list[Line]]) -> bool:
    """Return whether a block or several lines are drawn out of turn, which parts headings from their text.

    That does not count on a page of prose, whose captions and footnotes are best left at its end.
    """
    starts = [line[0] for block in blocks for line in block]
    if sum(is_phrase(cell) and cell.text[0].islower() for cell in starts) > _PROSE_SHARE * len(starts):
        return False
    orders = [median(line[0].order for line in block) for block in blocks if len(block) >= _MIN_BLOCK_LINES]
    if orders != sorted(orders):
        return True
    misplaced = 0
    for block in blocks:
        cells = [max(line, key=lambda cell: len(cell.text)) for line in block]
        for above, cell in pairwise(cell for cell in cells if _LETTERS.search(cell.text)):
            is_below = cell.left < above.right and above.left < cell.right
            if cell.order < above.order and is_below:
                misplaced += 1
    return misplaced >= _MIN_MISPLACED_LINES


def loses_text(drawn: str, placed: str) -> bool:
    """Return whether both characters and words are missing. Text that is drawn twice to look bold loses no words."""
    kept = squeezed(placed).lower()
    drawn = drawn.lower()  # the libraries differ on small capitals
    characters = Counter(filter(str.isalnum, squeezed(drawn)))
    if (characters - Counter(kept)).total() <= _MAX_LOST_SHARE * characters.total():
        return False
    words = set(_LETTERS.findall(drawn))
    return not words or sum(squeezed(word) not in kept for word in words) > _MAX_LOST_SHARE * len(words)


def squeezed(text: str) -> str:
    """Return a text without what the two libraries write differently: spaces and ligatures."""
    return "".join(unicodedata.normalize("NFKC", text).replace(RAISED, "").split())


def _words(cell: Span) -> list[str]:
    return cell.text.replace(RAISED, "").split()


def _tables(blocks: list[list[Line]]) -> Iterator[list[Line]]:
    """Yield the tables, without the marks of lists, justified lines and running heads."""
    for block in blocks:
        lines = [_without_list_mark(line) for line in block if not _is_justified(line)]
        for edge, inner in ((0, 1), (-1, -2)):
            is_row = len(lines) > 1 and _are_rows(lines[edge], lines[inner])
            if lines and not is_row and any(_PAGE_NUMBER.fullmatch(lines[edge][at].text) for at in (0, -1)):
                del lines[edge]
        yield from (section for section in sections_of(lines) if len(section[0]) > 1)


def _are_rows(line: Line, other: Line) -> bool:
    is_near = abs(line[0].baseline - other[0].baseline) < _MAX_ROW_DISTANCE * line[0].size
    return len(other) > 1 and aligned_cells(line, other) > (0 if is_near else 1)


def _is_justified(line: Line) -> bool:
    """Return whether the cells of a line are the words of a sentence, with wide spaces between them."""
    gaps = [(following.left - cell.right) / cell.size for cell, following in pairwise(_without_list_mark(line))]
    if not gaps or max(gaps) > _MAX_JUSTIFIED_GAP:
        return False
    words = [word for cell in line for word in _words(cell)]
    return 3 * sum(word.islower() for word in words) >= len(words) > 4 * sum(cell.is_value for cell in line)


def _without_list_mark(line: Line) -> Line:
    is_item = len(line) > 1 and _LIST_MARK.fullmatch(line[0].text) and not any(cell.is_value for cell in line[1:])
    return line[1:] if is_item else line


def _nearby(table: list[Line], index: int) -> list[Line]:
    return table[max(0, index - _NEARBY_ROWS) : index] + table[index + 1 : index + 1 + _NEARBY_ROWS]


def _is_labelled(label: Span, value: Span) -> bool:
    if label.text.endswith(COLONS):
        return value.is_value or not any(colon in value.text for colon in COLONS)
    return value.is_value and not (value.text.endswith((".", ")")) and _LIST_MARK.fullmatch(value.text))


def aligned_cells(row: Line, other: Line) -> int:
    """Count the cells that share their left edge, right edge or centre with a cell of another row."""
    return sum(any(_is_aligned(cell, above) for above in other) for cell in row)


def _is_aligned(cell: Span, other: Span) -> bool:
    left = cell.left - other.left
    right = cell.right - other.right
    return min(abs(left), abs(right), abs(left + right) / 2) < _ALIGNED_POINTS


def _skips_a_cell(row: Line, other: Line) -> bool:
    """Return whether another row of the same table has a cell where this one has a gap before a filled cell."""
    for index, cell in enumerate(row):
        if index == 0 and _LIST_MARK.fullmatch(cell.text) and _LIST_MARK.fullmatch(other[0].text):
            continue  # an indented item, as in a table of contents
        start = row[index - 1].right if index else float("-inf")
        for skipped in other:
            if skipped.right > cell.left:
                break
            if skipped.left < start or not any(map(str.isalnum, skipped.text)):
                continue
            # A heading need not stand right above its values, so a gap alone shows nothing.
            has_fewer = len(row) < len(other)
            if cell.is_value and (has_fewer or skipped.is_value) and len(other) > 1:
                return aligned_cells(row, other) > 0
            if has_fewer and (not is_phrase(cell) or aligned_cells([cell], other)):
                return aligned_cells(row, other) > 1
    return False

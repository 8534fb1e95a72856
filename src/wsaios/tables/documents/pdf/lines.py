"""Join the words of a page into cells, and the cells into lines and tables."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

import msgspec

from wsaios.tables.documents.formatting import RAISED

UNKNOWN: Final = "\ufffd"
COLONS: Final = (":", "\uff1a")
_MAX_REPEATED_WORDS: Final = 40
# Distances are shares of the font's size.
_SPACE: Final = 0.13
_WORD_GAP: Final = 0.9
_NUMBER_GAP: Final = 0.45
_MAX_OVERLAP: Final = 0.5
_SAME_LINE: Final = 0.45
_NEXT_LINE: Final = 0.95
_MAX_OVERPRINT_SHIFT: Final = 0.1
_MIN_STAMP_SIZE: Final = 2.5
_MIN_RISE: Final = 0.2
_MAX_RISE: Final = 0.7
_MAX_RAISED_GAP: Final = 0.25
_MAX_ROW_DISTANCE: Final = 8
_VALUE: Final = re.compile(
    r"\W*(?:[A-Za-z]{1,4}[^\w:]{0,2})?\d[\d\W]*(?:[A-Z]{1,3}|[^\W\d]{1,2}|[A-Za-z]{3}\W\d{2,4})?\W*"
)
_MAX_VALUE_CHARS: Final = 40


class Span(msgspec.Struct):
    """A word or a cell. Positions are in points, on the page as it is turned to read the text.

    Attributes:
        baseline: It grows down the page.
        size: That of the font.
        order: It grows as the page is drawn.
        angle: The direction of the text, in degrees.
        follows_space: Whether the PDF has a space before it, however narrow.
    """

    text: str
    left: float
    right: float
    baseline: float
    size: float
    order: int
    angle: int = 0
    follows_space: bool = False

    @property
    def is_value(self) -> bool:
        """Whether it is a number, an amount, a date or a code."""
        return len(self.text) <= _MAX_VALUE_CHARS and _VALUE.fullmatch(self.text) is not None


Line = list[Span]
"""The cells on one baseline, from left to right."""


def with_indices_in_place(words: list[Span]) -> list[Span]:
    """Move each small number to the word that it touches. Some programs draw a line's indices after its text."""
    by_end = defaultdict[int, list[Span]](list)
    for word in words:
        by_end[round(word.right)].append(word)
    for number in (word for word in words if word.text.isdecimal()):
        start = round(number.left)
        for base in (*by_end[start - 1], *by_end[start], *by_end[start + 1]):
            if number.size < base.size and abs(number.baseline - base.baseline) < _MAX_RISE * base.size:
                number.order = base.order
                number.follows_space = False
    return sorted(words, key=attrgetter("order", "left"))


def cells_of(words: Iterable[Span]) -> list[Span]:
    """Extend each word by those that follow it closely. Raised ones get the markers of `with_formatting`."""
    cells: list[Span] = []
    for word in words:
        if not cells or not _extend(cells[-1], word):
            cells.append(word)
    return cells


def without_overprints(cells: Iterable[Span]) -> list[Span]:
    """Leave out each cell that is drawn again in the same place, as some programs do for bold text."""
    kept = []
    by_place = defaultdict[tuple[str, int], list[Span]](list)
    for cell in cells:
        level = round(cell.baseline)
        alike = (other for near in (level - 1, level, level + 1) for other in by_place.get((cell.text, near), ()))
        if not any(_is_same_place(cell, other) for other in alike):
            by_place[cell.text, level].append(cell)
            kept.append(cell)
    return kept


def without_repeated_words(words: list[Span]) -> list[Span]:
    """Leave out each word that is drawn onto itself before its line continues. pdfium leaves out only some."""
    kept = words[:1]
    for word in words[1:]:
        goes_back = word.left < kept[-1].right - 1 and abs(word.baseline - kept[-1].baseline) < 1
        if not (goes_back and any(_repeats(word, other) for other in kept[-_MAX_REPEATED_WORDS:])):
            kept.append(word)
    return kept


def with_surrogates_joined(text: str) -> str:
    """Restore the characters beyond U+FFFF, each of which pdfium gives as two."""
    return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")


def lines_of(cells: Iterable[Span]) -> list[Line]:
    """Return the lines from top to bottom."""
    return [cells_of(line) for line in on_baselines(cells)]


def on_baselines(cells: Iterable[Span]) -> list[Line]:
    """Return the same without joining any cells."""
    lines: list[Line] = []
    largest = None
    for cell in sorted(cells, key=attrgetter("baseline")):
        if largest is None or _starts_line(cell, lines[-1][0], largest):
            lines.append([])
            largest = cell
        elif cell.size > largest.size:
            largest = cell
        lines[-1].append(cell)
    return [sorted(line, key=attrgetter("left")) for line in lines]


def sections_of(lines: list[Line]) -> Iterator[list[Line]]:
    """Yield the tables, and each other line alone. A table includes the wrapped cells and headings between its rows."""
    start = 0
    while start < len(lines):
        end = start + 1
        if len(lines[start]) > 1:
            for index in range(end, len(lines)):
                first = lines[index][0]
                if first.baseline - lines[end - 1][0].baseline > _MAX_ROW_DISTANCE * first.size:
                    break
                if len(lines[index]) > 1 or first.is_value:
                    end = index + 1
        yield lines[start:end]
        start = end


def with_centred_values(lines: list[Line]) -> list[Line]:
    """Move values up to the first line of their label, where they stand halfway between its two lines."""
    joined = lines[:1]
    for line in lines[1:]:
        label = joined[-1][-1]
        is_beside = label.right < line[0].left and line[0].baseline - label.baseline < _MAX_RISE * label.size
        if is_beside and line[-1].is_value:
            joined[-1] = joined[-1] + line
        else:
            joined.append(line)
    return joined


def _is_same_place(one: Span, other: Span) -> bool:
    shift = max(abs(one.left - other.left), abs(one.baseline - other.baseline))
    return one.angle == other.angle and shift < _MAX_OVERPRINT_SHIFT * one.size


def _repeats(word: Span, other: Span) -> bool:
    """Return whether a word lies on an equal one, or on its end."""
    shift = max(abs(word.right - other.right), abs(word.baseline - other.baseline))
    return shift < _MAX_OVERPRINT_SHIFT * word.size and word.angle == other.angle and other.text.endswith(word.text)


def _starts_line(cell: Span, highest: Span, largest: Span) -> bool:
    """Return whether a cell is below the line that has these cells. A title between two lines is near to both."""
    if cell.baseline - highest.baseline > _NEXT_LINE * max(cell.size, highest.size):
        return True
    return cell.baseline - largest.baseline > _line_tolerance(largest, cell)


def _is_stamp(word: Span, beside: Span) -> bool:
    """Return whether a word is too large to share a cell with another. An initial or a price is not."""
    return word.size > _MIN_STAMP_SIZE * beside.size and sum(map(str.isalpha, word.text)) > 1


def _line_tolerance(one: Span, other: Span) -> float:
    """Return how far apart two baselines of one line may be. A huge title must not join the lines beside it."""
    smaller, larger = sorted((one.size, other.size))
    return _SAME_LINE * min(larger, 2 * smaller)


def _extend(cell: Span, word: Span) -> bool:
    """Add a word to a cell if it continues it, and return whether it does."""
    size = max(cell.size, word.size)
    gap = (word.left - cell.right) / size
    rise = (cell.baseline - word.baseline) / size
    if word.angle != cell.angle or not -_MAX_OVERLAP < gap < _WORD_GAP:
        return False
    if word.size != cell.size and (_is_stamp(word, cell) or _is_stamp(cell, word)):
        return False
    if _MIN_RISE < rise < _MAX_RISE and gap < _MAX_RAISED_GAP and word.size <= cell.size:
        cell.text += RAISED + word.text.replace(RAISED, "") + RAISED
    else:
        are_digits = cell.text[-1].isdigit() and word.text[0].isdigit()
        if abs(rise) > _SAME_LINE or (are_digits and not -_SPACE < gap < _NUMBER_GAP):
            return False
        if word.size > cell.size:  # the cell may start with a footnote's number
            cell.baseline = word.baseline
            cell.size = word.size
        is_apart = gap > _SPACE or word.follows_space or (are_digits and abs(rise) > _MIN_RISE)
        cell.text += " " + word.text if is_apart else word.text
    cell.right = word.right
    return True

"""Divide a page where prose stands beside other text, so that each column is read to its end."""

from collections.abc import Iterator
from operator import attrgetter
from typing import Final

from wsaios.tables.documents.pdf.lines import Line, Span, lines_of

_MIN_LINES: Final = 3
_MIN_WORDS: Final = 3
_MAX_DEPTH: Final = 20
FULL_LINE: Final = 0.7
"""The share of a paragraph's width that a wrapped line fills."""
_FIRST_IDEOGRAPH: Final = "\u2e80"
# These are multiples of the font's size.
_MIN_WIDTH: Final = 8
_MAX_INDENT: Final = 3
_MAX_LINE_DISTANCE: Final = 2.1


def blocks_of(cells: list[Span], depth: int = 0) -> Iterator[list[Line]]:
    """Yield the parts of a page in reading order. Each is read line by line."""
    lines = lines_of(cells)
    if depth < _MAX_DEPTH:
        for paragraph in sorted(_paragraphs(lines), key=len, reverse=True):
            margin = paragraph[0].size / 2
            right = max(cell.right for cell in paragraph) + margin
            left = min(cell.left for cell in paragraph) - margin
            if parts := _divided(lines, paragraph, left) or _divided(lines, paragraph, right):
                for part in filter(None, parts):
                    yield from blocks_of(part, depth + 1)
                return
    yield lines


def is_phrase(cell: Span) -> bool:
    """Return whether a cell is long enough to be a line of prose."""
    has_words = cell.text.count(" ") + 1 >= _MIN_WORDS or max(cell.text) >= _FIRST_IDEOGRAPH
    return has_words and cell.right - cell.left >= _MIN_WIDTH * cell.size and not cell.is_value


def _paragraphs(lines: list[Line]) -> list[list[Span]]:
    """Return the groups of phrases that are drawn one below the other, and are about equally wide."""
    groups: list[list[Span]] = [[]]
    for cell in sorted((cell for line in lines for cell in line), key=attrgetter("order")):
        if groups[-1] and not (is_phrase(cell) and _is_below(cell, groups[-1][-1])):
            groups.append([])
        if is_phrase(cell):
            groups[-1].append(cell)
    return [group for group in groups if len(group) >= _MIN_LINES]


def _is_below(cell: Span, above: Span) -> bool:
    is_next_line = 0 < cell.baseline - above.baseline < _MAX_LINE_DISTANCE * cell.size
    narrower, wider = sorted((cell.right - cell.left, above.right - above.left))
    return is_next_line and narrower >= FULL_LINE * wider and abs(cell.left - above.left) < _MAX_INDENT * cell.size


def _divided(lines: list[Line], paragraph: list[Span], gutter: float) -> list[list[Span]] | None:
    """Return the cells above, left of, right of and below a gutter beside a paragraph; None if it is no gutter."""
    own = {cell.order for cell in paragraph}
    indexes = [index for index, line in enumerate(lines) if any(cell.order in own for cell in line)]
    start = indexes[0]
    end = indexes[-1] + 1
    is_on_left = paragraph[0].left < gutter
    beside = [cells for line in lines[start:end] if (cells := _sides(line, gutter)[is_on_left])]
    if not _is_independent(beside, paragraph) or any(_crosses(line, gutter) for line in lines[start:end]):
        return None
    left, right = _sides([cell for line in lines[start:end] for cell in line], gutter)
    while start > 0 and _add_line(lines[start - 1], gutter, left, right):
        start -= 1
    while end < len(lines) and _add_line(lines[end], gutter, left, right):
        end += 1
    above = [cell for line in lines[:start] for cell in line]
    below = [cell for line in lines[end:] for cell in line]
    return [above, left, right, below]


def _is_independent(beside: list[Line], paragraph: list[Span]) -> bool:
    """Return whether the lines beside a paragraph are another text, and not further cells of its rows."""
    has_sentences = 2 * sum(cell.text[0].islower() for cell in paragraph) >= len(paragraph)
    level = sum(any(abs(line[0].baseline - cell.baseline) < 1 for cell in paragraph) for line in beside)
    if has_sentences and len(beside) - level >= _MIN_LINES:
        return True
    labelled = [line for line in beside if not line[0].is_value and not line[-1].text.endswith(":")]
    if len(labelled) < _MIN_LINES - 1 or 2 * len(labelled) < len(beside):
        return False
    is_prose_beside = 2 * sum(all(map(is_phrase, line)) for line in beside) > len(beside)
    return is_prose_beside or (has_sentences and len(labelled) >= _MIN_LINES)


def _add_line(line: Line, gutter: float, left: list[Span], right: list[Span]) -> bool:
    """Add a line's cells to two columns, unless it runs across them as a heading or a table's row does."""
    if _crosses(line, gutter):
        return False
    own_left, own_right = _sides(line, gutter)
    has_prose = all(map(is_phrase, own_left)) and not any(cell.is_value for cell in own_right)
    if own_left and not has_prose and not all(map(is_phrase, own_right)):
        last_left = max(cell.order for cell in (*left, *own_left))
        if last_left > min(cell.order for cell in (*right, *own_right)):
            return False
    left += own_left
    right += own_right
    return True


def _crosses(line: Line, gutter: float) -> bool:
    return any(cell.left < gutter < cell.right for cell in line)


def _sides(cells: list[Span], gutter: float) -> tuple[list[Span], list[Span]]:
    return [cell for cell in cells if cell.left < gutter], [cell for cell in cells if cell.left >= gutter]

"""Divide a page into columns and side panels that are drawn one after the other, with line spacings of their own."""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import accumulate, groupby, pairwise
from operator import attrgetter
from statistics import median
from typing import Final, NamedTuple

from wsaios.tables.documents.pdf.columns import FULL_LINE, is_phrase
from wsaios.tables.documents.pdf.lines import COLONS, Line, Span

_TEXT: Final = re.compile(r"[^\W_]|^[-\u2013\u2014]$")
"""Bullets and icons are drawn at any time, so they are ignored. A dash may stand for a table's value."""
_DIGIT: Final = re.compile(r"\d")
_AMOUNT: Final = re.compile(r"\d[.,]\d\d\b(?![.,]\d)")
_QUESTION_ENDS: Final = ("?", "\uff1f", *COLONS)
_MIN_LINES: Final = 4
_MIN_ROWS: Final = 3
_MIN_ROW_CELLS: Final = 4
_MIN_WRAPPED_LINES: Final = 2
_MAX_CELLS: Final = 1000
"""A page with more is a large table or a map, in which the search would be slow."""
_MAX_DEPTH: Final = 6
_MAX_SWITCHES_PER_LINE: Final = 0.4
"""How often the drawing may change sides. Some programs draw all headings first."""
_SECTION_GAP: Final = 2.5
"""A multiple of the font's size."""
_MAX_HEADING_GAP: Final = 3
"""Likewise, between a table's headings and its first row."""
_MAX_HEADING_SPACING: Final = 1.5
"""Likewise, between two lines of headings."""
_MAX_HEADING_LINES: Final = 3
_MIN_TYPED_SIZE: Final = 1.2
"""A multiple of the size of small print."""
_LEVEL_POINTS: Final = 1.0
_MIN_GUTTER_POINTS: Final = 6
_NEAR_POINTS: Final = 3.5
_MAX_LEVEL_SHARE: Final = 0.6
_MAX_NEAR_SHARE: Final = 0.85


class _Division(NamedTuple):
    """The cells on both sides of a gutter, and how often the drawing changes sides."""

    left: list[Span]
    right: list[Span]
    switches: int


def panels_of(cells: list[Span], depth: int = 0) -> list[list[Span]]:
    """Return the parts of a page in reading order. `cells` are in drawing order, and so are those of each part."""
    returns_upwards = any(cell.baseline - following.baseline > 2 * cell.size for cell, following in pairwise(cells))
    if not returns_upwards or depth == _MAX_DEPTH or len(cells) > _MAX_CELLS:
        return [cells]
    texts = [cell for cell in cells if _TEXT.search(cell.text)]
    divisions = list(_divisions(texts))
    if not divisions:
        return [cells]
    largest = max(divisions, key=lambda division: (len(division.left) + len(division.right), -division.switches))
    parts = _parts(cells, _without_headings(largest, _levels(texts)))
    return [panel for part in parts if part for panel in panels_of(part, depth + 1)]


def _without_headings(division: _Division, lines: list[Line]) -> _Division:
    """Leave out the headings of a wide table, if both sides end with some of them. They may be drawn in any order."""
    bottom = max(cell.baseline for cell in (*division.left, *division.right))
    below = [index for index, line in enumerate(lines) if line[0].baseline > bottom][:_MAX_HEADING_LINES]
    row = next((index for index in below if _is_wide_row(lines[index])), None)
    if row is None or not (headings := _headings_above(lines[:row], lines[row])):
        return division
    top = min(cell.baseline for cell in headings)
    left = [cell for cell in division.left if cell.baseline < top]
    right = [cell for cell in division.right if cell.baseline < top]
    if 0 < len(left) < len(division.left) and 0 < len(right) < len(division.right):
        return _Division(left, right, division.switches)
    return division


def _is_wide_row(line: Line) -> bool:
    return len(line) >= _MIN_ROW_CELLS and 4 * sum(cell.is_value for cell in line) >= len(line)


def _headings_above(lines: list[Line], row: Line) -> list[Span]:
    """Return the cells of the few closely spaced lines right above a row, if they can be its headings."""
    headings: list[Span] = []
    limit = row[0].baseline - _MAX_HEADING_GAP * row[0].size
    for count, line in enumerate(reversed(lines)):
        if line[0].baseline < limit:
            break
        if count == _MAX_HEADING_LINES:
            return []
        headings += line
        limit = line[0].baseline - _MAX_HEADING_SPACING * line[0].size
    are_words = 2 * sum(cell.is_value or is_phrase(cell) for cell in headings) < len(headings)
    return headings if are_words and len(headings) >= len(row) else []


def _parts(cells: list[Span], division: _Division) -> list[list[Span]]:
    """Return the cells above a division, on each of its sides in drawing order, and below it."""
    baselines = [cell.baseline for cell in (*division.left, *division.right)]
    top = min(baselines) - _NEAR_POINTS
    bottom = max(baselines) + _NEAR_POINTS
    gutter = (max(cell.right for cell in division.left) + min(cell.left for cell in division.right)) / 2
    inside = [cell for cell in cells if top <= cell.baseline <= bottom]
    left = [cell for cell in inside if cell.right <= gutter]
    right = [cell for cell in inside if cell.right > gutter]
    above = [cell for cell in cells if cell.baseline < top]
    below = [cell for cell in cells if cell.baseline > bottom]
    is_left_first = median(cell.order for cell in left) < median(cell.order for cell in right)
    return [above, left, right, below] if is_left_first or _continues(left, above) else [above, right, left, below]


def _continues(side: list[Span], above: list[Span]) -> bool:
    """Return whether a side starts with the next line of the text above it, so that nothing may come between."""
    if not above:
        return False
    last = max(above, key=attrgetter("baseline"))
    first = min(side, key=attrgetter("baseline"))
    is_near = first.baseline - last.baseline < _SECTION_GAP * first.size
    is_drawn_next = 0 < first.order - last.order < 2 * len(last.text)  # the order counts characters
    return is_near and is_drawn_next


def _divisions(cells: list[Span]) -> Iterator[_Division]:
    """Yield each place where two independent texts stand side by side."""
    next_drawn = {cell.order: following.order for cell, following in pairwise(cells)}
    for region in _regions(_levels(cells)):
        extents = [list(_extents(line, next_drawn)) for line in region]
        for gutter in _gutters([extent for line in extents for extent in line]):
            crossed = [any(left < gutter < right for left, right in line) for line in extents]
            for is_crossed, indexes in groupby(range(len(region)), crossed.__getitem__):
                if not is_crossed:
                    parts = _sections([region[index] for index in indexes], gutter)
                    yield from filter(None, (_divided(part, gutter) for part in parts))


def _levels(cells: list[Span]) -> list[Line]:
    """Group the cells that are exactly level, from top to bottom."""
    lines: list[Line] = []
    for cell in sorted(cells, key=attrgetter("baseline")):
        if not lines or cell.baseline - lines[-1][0].baseline > _LEVEL_POINTS:
            lines.append([])
        lines[-1].append(cell)
    return [sorted(line, key=attrgetter("left")) for line in lines]


def _regions(lines: list[Line]) -> Iterator[list[Line]]:
    """Cut wherever all above is drawn before all below, as between a table's rows. Yield the parts that are tall."""
    if len(lines) < _MIN_LINES:
        return
    orders = [[cell.order for cell in line] for line in lines]
    last_above = list(accumulate(map(max, orders), max))
    first_below = list(accumulate(map(min, reversed(orders)), min))[::-1]
    cuts = [index for index in range(1, len(lines)) if last_above[index - 1] < first_below[index]]
    yield from (lines[start:end] for start, end in pairwise([0, *cuts, len(lines)]) if end - start >= _MIN_LINES)


def _sections(lines: list[Line], gutter: float) -> Iterator[list[Line]]:
    """Yield the regions along a gutter. One whose sides are drawn piecemeal ends before a footer or two headings."""
    for region in _regions(lines):
        cuts = [index for index in range(1, len(region)) if _starts_section(region, index, gutter)]
        if cuts and _switches(region, gutter) > 1:
            for start, end in pairwise([0, *cuts, len(region)]):
                yield from _regions(region[start:end])
        else:
            yield region


def _starts_section(lines: list[Line], index: int, gutter: float) -> bool:
    first = lines[index][0]
    if first.baseline - lines[index - 1][0].baseline < _SECTION_GAP * first.size:
        return False
    rest = lines[index:]
    if len(rest) < _MIN_LINES:
        return len(rest) == 1 or _switches(rest, gutter) > 0
    level = [line for line in rest[:2] if line[0].baseline - first.baseline < _NEAR_POINTS]
    are_headings = all(cell.size > lines[index - 1][0].size for line in level for cell in line)
    return are_headings and _switches(level, gutter) > 0


def _switches(lines: list[Line], gutter: float) -> int:
    cells = sorted((cell for line in lines for cell in line), key=attrgetter("order"))
    return sum((cell.left < gutter) != (following.left < gutter) for cell, following in pairwise(cells))


def _extents(line: Line, next_drawn: dict[int, int]) -> Iterator[tuple[float, float]]:
    """Yield the parts of a line that no gutter may cross: cells, and labels together with their values."""
    is_row = len(line) >= _MIN_ROW_CELLS
    left = line[0].left
    for cell, following in pairwise(line):
        is_drawn_next = following.order == next_drawn.get(cell.order)
        is_pair = is_drawn_next and (is_row or cell.text.endswith(COLONS) or _DIGIT.search(following.text))
        is_amount = _AMOUNT.search(line[-1].text) and following.is_value
        if not (is_pair or is_amount or following.order == cell.order):
            yield left, cell.right
            left = following.left
    yield left, line[-1].right


def _gutters(extents: list[tuple[float, float]]) -> list[float]:
    """Return the positions worth trying: each first left edge after a right edge."""
    lefts = sorted(left for left, _ in extents)
    return sorted({lefts[bisect_left(lefts, right)] for _, right in extents if right <= lefts[-1]})


def _divided(lines: list[Line], gutter: float) -> _Division | None:
    cells = [cell for line in lines for cell in line]
    left = [cell for cell in cells if cell.left < gutter]
    right = [cell for cell in cells if cell.left >= gutter]
    if min(len(left), len(right)) < _MIN_LINES:
        return None
    if min(cell.left for cell in right) - max(cell.right for cell in left) < _MIN_GUTTER_POINTS:
        return None
    left_lines = _levels(left)
    right_lines = _levels(right)
    switches = _switches(lines, gutter)
    if switches > _MAX_SWITCHES_PER_LINE * min(len(left_lines), len(right_lines)):
        return None
    return _Division(left, right, switches) if _are_independent(left_lines, right_lines) else None


def _are_independent(left: list[Line], right: list[Line]) -> bool:
    """Return whether the lines on both sides of a gutter are two texts, and not the halves of rows."""
    if _is_prose(left) and _is_prose(right):
        fewer, more = sorted((_sentence_starts(left), _sentence_starts(right)), key=len)
        level = sum(abs(_offset(baseline, more)) < _LEVEL_POINTS for baseline in fewer)
        return level <= max(1, _MAX_NEAR_SHARE * len(fewer))
    labels = sum(line[-1].text.endswith(COLONS) or all(cell.is_value for cell in line) for line in left)
    values = sum(line[0].is_value for line in right)
    if 2 * labels >= len(left) or 2 * values >= len(right):
        return False
    if _fill_template(left, right) or _answer_small_print(left, right):
        return False
    if min(len(left), len(right)) >= 2 * _MIN_LINES and (_runs_past(left, right) or _runs_past(right, left)):
        return True
    fewer, more = sorted((_baselines_beside(left, right), _baselines_beside(right, left)), key=len)
    if len(fewer) < _MIN_LINES:
        return False
    return not (_share_rows(fewer, more) or _start_rows(fewer, more) or _start_rows(more, fewer))


def _fill_template(labels: list[Line], values: list[Line]) -> bool:
    """Return whether each line on the right is about level with a label of its own, as if placed by hand."""
    if _wrapped_lines(labels):
        return False
    if values[0][0].baseline < labels[0][0].baseline:  # `_regions` cuts off a first label that is above its value
        values = values[1:]
    rows = [min(labels, key=lambda label: abs(label[0].baseline - line[0].baseline))[0] for line in values]
    pairs = zip(rows, values, strict=True)
    are_level = all(abs(label.baseline - line[0].baseline) <= label.size / 2 for label, line in pairs)
    return are_level and len({label.baseline for label in rows}) == len(rows)


def _answer_small_print(printed: list[Line], typed: list[Line]) -> bool:
    """Return whether the lines on the right are short answers in larger letters, each about level with a question."""
    if len(typed) < _MIN_LINES or 2 * sum(any(map(is_phrase, line)) for line in typed) >= len(typed):
        return False
    answers = [line[0] for line in typed]
    tolerance = max(answer.size for answer in answers) / 2
    # `_regions` may have cut off the first and the last question.
    if answers[0].baseline < printed[0][0].baseline:
        del answers[0]
    if answers[-1].baseline > printed[-1][0].baseline + tolerance:
        del answers[-1]
    questions = [line for line in printed if not line[0].text[0].islower() or line[-1].text.endswith(_QUESTION_ENDS)]
    if not questions:
        return False
    rows = [min(questions, key=lambda line: abs(line[0].baseline - answer.baseline)) for answer in answers]
    offsets = [answer.baseline - row[0].baseline for answer, row in zip(answers, rows, strict=True)]
    if any(answer.size < _MIN_TYPED_SIZE * row[0].size for answer, row in zip(answers, rows, strict=True)):
        return False
    if max(map(abs, offsets)) > tolerance or len({row[0].baseline for row in rows}) < len(rows):
        return False
    # Any line is near to one of a closely printed list, but then the distances vary.
    return max(offsets) - min(offsets) <= tolerance or all(row[-1].text.endswith(_QUESTION_ENDS) for row in rows)


def _is_prose(lines: list[Line]) -> bool:
    """Return whether a quarter of the lines continue a sentence."""
    return len(_wrapped_lines(lines)) >= max(_MIN_WRAPPED_LINES, len(lines) / 4)


def _runs_past(lines: list[Line], others: list[Line]) -> bool:
    """Return whether sentences continue where the other side starts new ones. No cell runs into the next row."""
    wrapped = _wrapped_lines(lines)
    starts = _sentence_starts(others)
    past = sum(any(abs(baseline - start) < _NEAR_POINTS for start in starts) for baseline in wrapped)
    return past > max(_MIN_WRAPPED_LINES, len(wrapped) / 3)


def _wrapped_lines(lines: list[Line]) -> list[float]:
    """Return the baselines that continue the sentence of a full line."""
    full_width = FULL_LINE * max(line[0].right - line[0].left for line in lines)
    pairs = ((above[0], line[0]) for above, line in pairwise(lines) if len(above) == len(line) == 1)
    return [
        cell.baseline
        for above, cell in pairs
        if cell.text[0].islower() and above.right - above.left >= full_width and is_phrase(above)
    ]


def _sentence_starts(lines: list[Line]) -> list[float]:
    """Return the baselines that continue no sentence. In a table with wrapped cells, both sides have the same."""
    return [line[0].baseline for line in lines if not line[0].text[0].islower()]


def _baselines_beside(lines: list[Line], others: list[Line]) -> list[float]:
    top = others[0][0].baseline - others[0][0].size
    bottom = others[-1][0].baseline + others[-1][0].size
    return [line[0].baseline for line in lines if top <= line[0].baseline <= bottom]


def _share_rows(fewer: list[float], more: list[float]) -> bool:
    """Return whether the baselines of one side follow those of the other.

    Values that are printed onto a template are all off by the same distance, or each by a little. A cell may also be
    centred beside two lines.
    """
    offsets = sorted(_offset(baseline, more) for baseline in fewer)
    level = max(bisect_right(offsets, offset + _LEVEL_POINTS) - index for index, offset in enumerate(offsets))
    spacing = median(below - above for above, below in pairwise(more))
    near = sum(abs(offset) <= max(_NEAR_POINTS, spacing / 4) for offset in offsets)
    centres = sorted([*more, *((above + below) / 2 for above, below in pairwise(more))])
    centred = sum(abs(_offset(baseline, centres)) < _LEVEL_POINTS for baseline in fewer)
    return level > _MAX_LEVEL_SHARE * len(fewer) or max(near, centred) > _MAX_NEAR_SHARE * len(fewer)


def _start_rows(baselines: list[float], others: list[float]) -> bool:
    """Return whether each paragraph of one side starts at a line of the other, as values of several lines do."""
    spacing = min(below - above for above, below in pairwise(baselines))
    starts = [baselines[0], *(below for above, below in pairwise(baselines) if below - above > spacing + _NEAR_POINTS)]
    offsets = [_offset(start, others) for start in starts]
    return len(starts) >= _MIN_ROWS and max(offsets) - min(offsets) < _LEVEL_POINTS


def _offset(baseline: float, others: list[float]) -> float:
    """Return the signed distance to the nearest of some ascending baselines."""
    index = bisect_left(others, baseline)
    return min((baseline - other for other in others[max(0, index - 1) : index + 1]), key=abs)

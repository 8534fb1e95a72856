"""Keep the columns of a table that continues on the next page without its headings.

A page alone does not show that all of its rows leave a column empty, as on a statement's page that has only payments.
"""

import re
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from copy import copy
from itertools import islice
from operator import attrgetter
from statistics import median_low
from typing import Final

from wsaios.tables.documents.pdf.faults import aligned_cells, squeezed
from wsaios.tables.documents.pdf.layout import Section, padded, scaled_sections
from wsaios.tables.documents.pdf.lines import Line, Span, with_surrogates_joined

_MIN_COLUMNS: Final = 3
_MAX_MARGIN_LINES: Final = 12
"""How many lines a page's header or footer may have."""
_MAX_HEADING_DISTANCE: Final = 4
"""A multiple of the font's size. A running head stands further from the first row."""
_MIN_TITLE_SIZE: Final = 1.15
"""A multiple of the size of the rows' font."""
_MAX_SAMPLE_ROWS: Final = 20
_MAX_OFFSET_CHARS: Final = 2


class ContinuedTables:
    """Follows tables through the pages of a document.

    Attributes:
        texts: The text of each page so far. It is final once `end_table` has been called after the last page.
    """

    def __init__(self) -> None:
        self.texts: list[str] = []
        self._table: _Table | None = None

    def add_page(self, text: str, blocks: Sequence[list[Line]]) -> None:
        """Add the next page, with the blocks of its words."""
        sections = [section for block in blocks for section in scaled_sections(block)]
        page = len(self.texts)
        self.texts.append(text)
        if self._table is not None:
            rest = self._table.extend(page, sections, self.texts[page - 1])
            if rest is not None:
                if _line_count(rest) <= _MAX_MARGIN_LINES and _last_table(page, rest) is None:
                    return
                sections = rest
            self.end_table()
        self._table = _last_table(page, sections)

    def end_table(self) -> None:
        """Align the rows of the current table, if one of its pages hides a column."""
        table = self._table
        self._table = None
        if table is None or len(table.lines) == 1 or not table.has_page_without_a_column():
            return
        aligned = table.padded_lines()
        if not _are_aligned(self.texts, aligned):
            for page, lines in aligned.items():
                self.texts[page] = _with_lines(self.texts[page], lines)


class _Table:
    """A table with headings. `lines` has all of its lines by page, and `_rows` those with values."""

    def __init__(self, page: int, section: Section, headings: Line, rows: list[Line]) -> None:
        self.lines = {page: section.lines}
        self._rows = [rows]
        self._section = section
        self._headings = headings

    def extend(self, page: int, sections: list[Section], earlier_text: str) -> list[Section] | None:
        """Add the rows at the top of a page, and return the sections after them. Return None if there are none.

        `earlier_text` is that of the page before.
        """
        above: list[Line] = []
        for number, section in enumerate(sections):
            for index, line in enumerate(section.lines):
                if self._is_first_row(line):
                    if any(self._is_of_another_table(other, line) for other in above):
                        return None
                    if any(_is_new_title(other, line, earlier_text) for other in above):
                        return None
                    return [*self._add(page, section, index), *sections[number + 1 :]]
                above.append(line)
                if len(above) > _MAX_MARGIN_LINES:
                    return None
        return None

    def has_page_without_a_column(self) -> bool:
        """Return whether all rows of a page lack a column, so that their values could be taken for that column's."""
        pages = [_columns(cell for row in rows for cell in row) for rows in self._rows]
        columns = _columns(column for page in pages for column in page)
        for page, rows in zip(pages, self._rows, strict=True):
            count = max(len(page), *map(len, rows))
            last = page[-1]
            filled = [column for column in columns if column.left < last.right or column.is_value]
            headed = [heading for heading in self._headings if heading.left < last.right]
            for expected in (filled, headed):
                inside = [column for column in expected if column.right > page[0].left]
                has_fewer = count < min(len(inside), len(self._headings))
                if has_fewer and any(_is_gap_beside_values(column, page) for column in inside):
                    return True
        return False

    def padded_lines(self) -> dict[int, list[str]]:
        """Return the lines by page, with the margin and the scale of the first one."""
        all_lines = [line for lines in self.lines.values() for line in lines]
        margin = min(self._section.margin, *(line[0].left for line in all_lines))
        texts = map(with_surrogates_joined, padded(Section(all_lines, margin, self._section.char_width)))
        return {page: list(islice(texts, len(lines))) for page, lines in self.lines.items()}

    def _add(self, page: int, section: Section, start: int) -> list[Section]:
        """Add a section's rows from `start` on, up to the headings of another table, and return the rest of it."""
        rows = []
        end = start
        for index, line in enumerate(section.lines[start:], start):
            if self._is_row(line):
                rows.append(line)
                end = index + 1
            elif _are_headings(line) and len(line) >= len(rows[-1]):
                break
        self.lines[page] = section.lines[start:end]
        self._rows.append(rows)
        return [section._replace(lines=section.lines[end:])]

    def _is_row(self, line: Line) -> bool:
        """Return whether a line has a value, and all of its cells but one are aligned with the table's."""
        if not _has_values(line) or len(line) > len(self._headings):
            return False
        samples = [self._headings, *self._rows[0][:_MAX_SAMPLE_ROWS]]
        aligned = aligned_cells(line, [cell for row in samples for cell in row])
        return aligned >= max(2, len(line) - 1)

    def _is_first_row(self, line: Line) -> bool:
        """Return whether a row is like earlier ones, unlike totals, a label with its value, or a page's number."""
        rows = self._rows[0]
        if len(line) < min(_MIN_COLUMNS, median_low(map(len, rows))) or not self._is_row(line):
            return False
        starts = [row[0] for row in rows if len(row) >= len(rows[0]) and aligned_cells(line[:1], row[:1])]
        if not starts:
            return aligned_cells(line[:1], self._headings[:1]) > 0
        # Where rows start with a date or a number, so must this one.
        return _has_digit(line[0]) or 2 * sum(map(_has_digit, starts)) <= len(starts)

    def _is_of_another_table(self, line: Line, row: Line) -> bool:
        """Return whether a line above a row has headings, also repeated ones, or other columns."""
        if len(line) < _MIN_COLUMNS or self._is_row(line):
            return False
        if row[0].baseline - line[0].baseline < _MAX_HEADING_DISTANCE * row[0].size:
            return True
        repeated = {cell.text for cell in line} & {heading.text for heading in self._headings}
        return len(repeated) > 1 or (_are_headings(line) and len(line) >= len(self._headings))


def _last_table(page: int, sections: list[Section]) -> _Table | None:
    """Return the table with headings that only a footer follows."""
    for number, section in reversed(list(enumerate(sections))):
        lines = section.lines
        last_row = max((index for index, line in enumerate(lines) if _has_values(line)), default=0)
        if starts := [index for index in range(last_row) if _are_headings(lines[index])]:
            start = max(reversed(starts), key=lambda index: len(lines[index]))
            rows = [line for line in lines[start:] if _has_values(line)]
            is_last = _line_count(sections[number + 1 :]) <= _MAX_MARGIN_LINES
            return _Table(page, section, lines[start], rows) if is_last else None
    return None


def _is_new_title(line: Line, row: Line, earlier_text: str) -> bool:
    """Return whether a line is a title just above a row. One that repeats, as in "Payments (continued)", is not new."""
    title = line[0]
    is_near = row[0].baseline - title.baseline < _MAX_HEADING_DISTANCE * row[0].size
    is_large = title.size >= _MIN_TITLE_SIZE * row[0].size
    first_word = re.search(r"\w+", title.text)
    return is_near and is_large and first_word is not None and first_word[0] not in earlier_text


def _has_digit(cell: Span) -> bool:
    return any(map(str.isdecimal, cell.text))


def _are_headings(line: Line) -> bool:
    return len(line) >= _MIN_COLUMNS and not any(cell.is_value for cell in line)


def _has_values(line: Line) -> bool:
    return any(cell.is_value for cell in line[1:])


def _line_count(sections: list[Section]) -> int:
    return sum(len(section.lines) for section in sections)


def _columns(cells: Iterable[Span]) -> list[Span]:
    """Return one cell for each column, from left to right. It is widened to cover all that stand above or below it."""
    columns: list[Span] = []
    for cell in sorted(cells, key=attrgetter("left")):
        if columns and cell.left <= columns[-1].right:
            columns[-1].right = max(columns[-1].right, cell.right)
        else:
            columns.append(copy(cell))
    return columns


def _is_gap_beside_values(column: Span, page: list[Span]) -> bool:
    """Return whether a page's columns leave this one empty, and the next of them, or else the last, has values."""
    if any(column.left < own.right and own.left < column.right for own in page):
        return False
    return next((own for own in page if own.left > column.left), page[-1]).is_value


def _are_aligned(texts: list[str], aligned: dict[int, list[str]]) -> bool:
    """Return whether the rows have their spaces already, as in a report that is typed in a fixed-width font."""
    offsets = []
    for page, lines in aligned.items():
        widths = {squeezed(line): len(line.rstrip()) for line in texts[page].splitlines()}
        known = [line for line in lines if squeezed(line) in widths]
        # The first line of a page has lost its indentation.
        offsets += [len(line) - widths[squeezed(line)] for line in known[1:] or known]
    return not offsets or max(offsets) - min(offsets) <= _MAX_OFFSET_CHARS


def _with_lines(text: str, aligned: list[str]) -> str:
    """Replace each line of a text by the aligned one that has the same characters."""
    waiting = defaultdict[str, deque[str]](deque)
    for line in aligned:
        waiting[squeezed(line)].append(line)
    lines = []
    for line in text.split("\n"):
        replacements = waiting.get(squeezed(line))
        lines.append(replacements.popleft() if replacements else line)
    return "\n".join(lines)

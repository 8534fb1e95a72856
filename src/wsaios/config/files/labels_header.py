"""Recognize the header of a labels file."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from wsaios.kernel.codec.text import listed

_LABELS: Final = frozenset({"label", "labels"})
_TITLES: Final = frozenset({"codes", "category", "categories", "classes", "tags", "themes", "topics", "标签", "类别"})
"""The headings that are hardly ever a label."""
_NAMES: Final = frozenset(
    {*_LABELS, *_TITLES, "code", "subcode", "class", "name", "tag", "theme", "topic", "intent", "type", "term"}
    | {"分类", "名称", "编码", "代码", "主题"}
)
_IDS: Final = frozenset({"id", "no", "no.", "nr", "number", "#", "index", "key", "value", "编号", "序号"})
_DEFINITIONS: Final = frozenset({"definition", "definitions", "meaning", "descriptions", "描述", "定义", "含义"})
_DESCRIPTIONS: Final = frozenset(
    {*_DEFINITIONS, "description", "desc", "explanation", "details", "examples", "notes", "说明"}
    | {"criteria", "inclusion criteria", "when to use", "include when"}
)
_QUALIFIED: Final = re.compile(r"(\w+?)[ _-](id|name|label|description|definition)")
_HEADER_LINES: Final = 10
_MIN_CODEBOOK_ROWS: Final = 3
"""A header and two labels."""

_Rows = Sequence[Sequence[str]]


class NamedColumns(NamedTuple):
    """The `cells` of a header with ``label`` or ``description``, the index of its row, and those of its columns."""

    cells: Sequence[str]
    row: int
    label: int
    descriptions: Sequence[int]

    def label_in(self, row: Sequence[str]) -> tuple[str, str]:
        """Return the label of a row below the header, and its description."""
        by_column = dict(enumerate(row))
        return by_column.get(self.label, ""), ", ".join(filter(None, map(by_column.get, self.descriptions)))

    def note(self) -> str:
        """Say how the file is read. The documented header ``label,description`` needs no note."""
        headings = [cell for cell in self.cells if cell]
        if self.row == 0 and sorted(map(str.lower, headings)) == ["description", "label"]:
            return ""
        above = " and the lines above it" if self.row else ""
        read = f"the labels are in {self._column(self.label)}"
        if self.descriptions:
            read += f", and their descriptions in {' and '.join(map(self._column, self.descriptions))}"
        return f"skipped the header ({listed(headings)}){above}; {read}"

    def _column(self, index: int) -> str:
        return repr(self.cells[index]) if self.cells[index] else f"column {index + 1}"


def named_columns(rows: _Rows, *, is_table: bool = True) -> NamedColumns | None:
    """Return the header that says which columns to read, if there is one. It may have titles above it.

    A row that starts with ``label`` may be a label and its description. So may ``sticker: label``, unless `is_table`.
    """
    may_be_header = is_table
    for at, row in enumerate(rows[:_HEADER_LINES]):
        names = [cell.lower() for cell in row]
        label = next((column for column, name in enumerate(names) if name in _LABELS), None)
        if at == 0 and label == 0 and not any(names[1:]):
            return NamedColumns(row, at, 0, ())
        if "description" in (names[1:] if label is None else names):
            return NamedColumns(row, at, label or 0, (names.index("description"),))
        if label and may_be_header:
            describing = (column for column, name in enumerate(names) if column > label or name in _DESCRIPTIONS)
            return NamedColumns(row, at, label, tuple(column for column in describing if names[column]))
        may_be_header &= sum(map(bool, row)) <= 1  # only titles stand above it
    return None


def codebook_header(rows: _Rows) -> int | None:
    """Return the index of a row with a codebook's usual headings, such as ``code,definition``, below any titles."""
    for at, row in enumerate(rows[:_HEADER_LINES]):
        if _is_header(row):
            return at if len(rows) - at >= _MIN_CODEBOOK_ROWS else None
        if sum(map(bool, row)) > 1:
            break  # this is no title
    return None


def codebook_note(rows: _Rows, header: int) -> str:
    """Say how a table with a header in the row with this index is read."""
    headings = listed([cell for cell in rows[header] if cell])
    above = " and the lines above it" if header else ""
    return f"skipped the header ({headings}){above}; the first column has the labels, and the rest describe them"


def doubtful_header_note(rows: _Rows) -> str:
    """Return a note if the first row of a table without a header may be meant as one, and otherwise an empty text."""
    # No list of headings is complete, so any table with several columns may have a header.
    has_columns = any(any(row[1:]) for row in rows)
    if rows and (has_columns or _heading(rows[0][0]) in _TITLES):
        return f"{rows[0][0]!r} is read as a label; if its line is a header, remove it"
    return ""


def _is_header(row: Sequence[str]) -> bool:
    """Return whether a row has the usual headings. Its first cell alone may be a label, such as ``code``."""
    cells = [cell for cell in row if cell]
    match list(map(_heading, cells)):
        case [first, second, *_] if first == second:
            return False  # a label and its spelling, as in code,Code
        case [first, second, *others] if first in _NAMES | _IDS:
            usual = _NAMES | (_DESCRIPTIONS | {"id"} if first in _NAMES else {"text"})
            return second in usual or not _DEFINITIONS.isdisjoint([second, *others])
        case [first, second, *_] if first in _DEFINITIONS and second in _NAMES:
            return True
        case [_, second, *_]:
            is_abbreviation = cells[0].isupper() and not cells[1].isupper()  # as in DEF,definition
            return second in _DEFINITIONS and not is_abbreviation
    return False


def _heading(cell: str) -> str:
    """Return a cell in lower case, and a heading such as ``Category name`` or ``label_id`` as its last word."""
    name = cell.lower()
    qualified = _QUALIFIED.fullmatch(name)
    return qualified[2] if qualified and qualified[1] in _NAMES else name

"""Find the columns whose numbers mean something else without their format, such as 7.5%, 1:30:00, 02134 and $12."""

import re
import unicodedata
import zipfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import timedelta
from operator import itemgetter
from typing import IO, Any, Final
from xml.etree import ElementTree as ET

from openpyxl.styles.numbers import BUILTIN_FORMATS, is_date_format, is_timedelta_format
from openpyxl.utils import column_index_from_string, get_column_letter
from openpyxl.xml.constants import ARC_STYLE

from wsaios.tables.excel.marks import overlapping_chunks

_PERCENTAGES: Final = "percentages, which the model gets as fractions (0.075 for 7.5%)"
_DURATIONS: Final = "durations, which the model gets as seconds (5400.0 for 1:30:00)"
_LEADING_ZEROS: Final = "leading zeros, which the model does not get (2134 for 02134)"
_UNIT: Final = "the currency sign or unit {!r}, which the model does not get"
_NUMBER_TYPES: Final = frozenset({int, float, timedelta})
_LITERALS: Final = re.compile(r'"[^"]*"|[\\_*].|\[[^\]]*\]')
"""The parts of a format that are no digits of the number: text, spacing, colours and conditions."""
_TOKENS: Final = re.compile(
    r'"(?P<quoted>[^"]*)"|\\(?P<escaped>.)|\[\$(?P<currency>[^-\]]*)[^\]]*\]|[_*].|\[[^\]]*\]|(?P<bare>.)'
)
"""The parts of a format. Those without a group are spacing, colours and conditions."""
_PADDED: Final = re.compile(r"[^0.?]*(0[-0# ()/]*)")
_Lines = Iterable[tuple[int, Sequence[Any]]]
_Rows = Mapping[int, Sequence[Any]]


def changed_columns(stream: IO[bytes], sheet_path: str, columns: Iterable[int], lines: _Lines) -> dict[int, str]:
    """Return what each of these columns has that is lost without its format. Lines and columns count from 1.

    Asking openpyxl for each cell's format would slow down every workbook. So this searches the sheet's text, and
    only if the workbook has such a format.
    """
    with zipfile.ZipFile(stream) as archive:
        formats = _changing_formats(archive)
        if not formats:
            return {}
        rows = dict(lines)
        numeric = [column for column in columns if not _NUMBER_TYPES.isdisjoint(map(type, _cells(rows, column)))]
        changed: dict[int, str] = {}
        # In a column with both, changed digits matter more than a missing unit.
        for is_searched in (_may_change_digits, _unit):
            searched = {index: code for index, code in formats.items() if is_searched(code)}
            undecided = [column for column in numeric if column not in changed]
            if searched and undecided:
                with archive.open(sheet_path) as xml:
                    changed |= _search(xml, rows, undecided, searched)
        return changed


def _cells(rows: _Rows, column: int) -> Iterator[Any]:
    return map(itemgetter(column - 1), rows.values())


def _changing_formats(archive: zipfile.ZipFile) -> dict[int, str]:
    """Return the formats that can change a number's meaning, by the index of their style."""
    if ARC_STYLE not in archive.namelist():
        return {}
    styles = ET.fromstring(archive.read(ARC_STYLE))  # noqa: S314 - expat bounds entities, and opens no external ones
    codes = {str(number): code for number, code in BUILTIN_FORMATS.items()}
    for custom in styles.iterfind("{*}numFmts/{*}numFmt"):
        codes[custom.get("numFmtId", "")] = custom.get("formatCode", "")
    used = [codes.get(style.get("numFmtId", "0"), "") for style in styles.iterfind("{*}cellXfs/{*}xf")]
    changing = {code for code in set(used) if _may_change_digits(code) or _unit(code)}
    return {index: code for index, code in enumerate(used) if code in changing}


def _may_change_digits(code: str) -> bool:
    return is_timedelta_format(code) or _is_percentage(code) or _width(code) > 1


def _search(xml: IO[bytes], rows: _Rows, columns: Iterable[int], formats: Mapping[int, str]) -> dict[int, str]:
    """Judge each column by its first number that has one of the `formats`."""
    changed: dict[int, str] = {}
    undecided = set(columns)
    for text in overlapping_chunks(xml):
        position = 0
        pattern = _cell_pattern(undecided, formats)
        while match := pattern.search(text, position):
            position = match.end()
            column = column_index_from_string(match[1].decode())
            row = rows.get(int(match[2]))
            value = None if row is None else row[column - 1]
            if type(value) not in _NUMBER_TYPES:
                continue
            if change := _change(value, formats[int(match[3])], _cells(rows, column)):
                changed[column] = change
            undecided.remove(column)
            if not undecided:
                return changed
            pattern = _cell_pattern(undecided, formats)
    return changed


def _cell_pattern(columns: Iterable[int], styles: Iterable[int]) -> re.Pattern[bytes]:
    """Match the start tag of a cell that has one of these styles. The groups are its column, line and style."""
    letters = "|".join(map(get_column_letter, sorted(columns)))
    indexes = "|".join(map(str, styles))
    return re.compile(rf"""r=["']({letters})(\d++)["'](?: t=["']n["'])? s=["']({indexes})["']""".encode())


def _change(value: object, code: str, column: Iterable[Any]) -> str:
    """Describe what a column loses in which `value` has the format `code`; empty if it loses nothing."""
    if isinstance(value, timedelta):
        return _DURATIONS
    if _is_percentage(code):
        return _PERCENTAGES
    first_unpadded = 10 ** (_width(code) - 1)
    if _width(code) > 1 and any(type(cell) is int and 0 <= cell < first_unpadded for cell in column):
        return _LEADING_ZEROS
    unit = _unit(code)
    return _UNIT.format(unit) if unit else ""


def _is_percentage(code: str) -> bool:
    return "%" in _LITERALS.sub("", code)


def _width(code: str) -> int:
    """Return the number of digits to which a format pads whole numbers with zeros, or 0 if it is of another kind."""
    padded = _PADDED.fullmatch(_LITERALS.sub("", code).partition(";")[0])
    return len(re.findall("[0#]", padded[1])) if padded else 0


def _unit(code: str) -> str:
    """Return the currency sign or unit that a format shows beside a positive number, or an empty text."""
    if is_date_format(code):
        return ""
    shown = ""
    for token in _TOKENS.finditer(code):
        bare = token["bare"] or ""
        if bare == ";":
            break
        # The other ASCII characters are codes, such as the E of an exponent.
        if bare == "$" or not bare.isascii():
            shown += bare
        shown += token["quoted"] or token["escaped"] or token["currency"] or ""
    return shown.strip(" \xa0-()") if any(map(_belongs_to_unit, shown)) else ""


def _belongs_to_unit(character: str) -> bool:
    return character.isalpha() or character in "%‰" or unicodedata.category(character) in {"Sc", "So"}

"""Read what the styles of a sheet's cells say about their numbers."""

import zipfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final
from xml.etree import ElementTree as ET

from openpyxl.styles.numbers import BUILTIN_FORMATS
from openpyxl.utils.datetime import from_excel
from openpyxl.xml.constants import ARC_STYLE

from wsaios.tables.excel.number_formats import NumberFormat, meaningful_format

_ACCOUNTING_ID: Final = 44
_LOCAL_DATE_IDS: Final = frozenset({*range(27, 37), *range(50, 59)})
"""The built-in Chinese, Japanese and Korean formats for dates and times, which openpyxl takes for numbers.

Some are dates in one language and times in another, so the value decides, as it does for other formats.
"""
LineFormats = tuple[tuple[int, NumberFormat], ...]
"""The index and the format of each number in a line that has a `meaningful_format`."""


def has_meaningful_styles(archive: zipfile.ZipFile) -> bool:
    """Return whether a workbook has a style that `SheetStyles` uses. Without one, reading only values is faster."""
    if ARC_STYLE not in archive.namelist():
        return False
    styles = ET.fromstring(archive.read(ARC_STYLE))  # noqa: S314 - expat bounds entities, and opens no external ones
    codes = dict(BUILTIN_FORMATS)
    for custom in styles.iterfind("{*}numFmts/{*}numFmt"):
        codes[int(custom.get("numFmtId", 0))] = custom.get("formatCode", "")
    used = {int(style.get("numFmtId", 0)) for style in styles.iterfind("{*}cellXfs/{*}xf")}
    return any(number in _LOCAL_DATE_IDS or meaningful_format(_mended(codes.get(number, ""))) for number in used)


class SheetStyles:
    """What `values` has found in one sheet. Lines and columns count from 1.

    Attributes:
        date_columns: The columns that have East Asian dates.
        formats: By line, the formats of its numbers. Equal ones share their memory.
    """

    def __init__(self) -> None:
        self.date_columns: set[int] = set()
        self.formats: dict[int, LineFormats] = {}

    def values(self, sheet: Any) -> Iterator[Sequence[Any]]:
        """Yield the values of each line, with East Asian dates as dates."""
        by_id: dict[int, NumberFormat | None] = {}
        shared: dict[LineFormats, LineFormats] = {}
        for line, cells in enumerate(sheet.iter_rows(), 1):
            if not cells:  # a sheet may have a million such rows
                yield ()
                continue
            values = [cell.value for cell in cells]
            formats: LineFormats = ()
            for index, value in enumerate(values):
                if type(value) is not int and type(value) is not float:
                    continue
                try:
                    format_id = cells[index].style_array.numFmtId
                    if format_id not in by_id:
                        by_id[format_id] = meaningful_format(_mended(cells[index].number_format or ""))
                except IndexError:  # its style is missing
                    continue
                if (number_format := by_id[format_id]) is not None:
                    formats += ((index, number_format),)
                elif format_id in _LOCAL_DATE_IDS and value >= 0:
                    with suppress(OverflowError, ValueError):  # it is no date
                        values[index] = from_excel(value, sheet.parent.epoch)
                        self.date_columns.add(index + 1)
            if formats:
                self.formats[line] = shared.setdefault(formats, formats)
            yield values


def _mended(code: str) -> str:
    """Return a format's code. openpyxl's copy of the built-in accounting format lacks its semicolons."""
    return code.replace(")_(", ");_(") if code == BUILTIN_FORMATS[_ACCOUNTING_ID] else code

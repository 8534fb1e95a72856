"""Read the built-in Chinese, Japanese and Korean formats for dates and times, which openpyxl takes for numbers."""

import re
import zipfile
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final

from openpyxl.utils.datetime import from_excel
from openpyxl.xml.constants import ARC_STYLE

_FORMAT_IDS: Final = frozenset({*range(27, 37), *range(50, 59)})
"""Some are dates in one language and times in another, so the value decides, as it does for other formats."""
_FORMAT_ID: Final = re.compile(rb"""numFmtId\s*=\s*["'](\d\d)["']""")


def has_local_dates(archive: zipfile.ZipFile) -> bool:
    """Return whether a workbook's styles name one of these formats."""
    styles = archive.read(ARC_STYLE) if ARC_STYLE in archive.namelist() else b""
    return not _FORMAT_IDS.isdisjoint(map(int, _FORMAT_ID.findall(styles)))


def values_with_local_dates(sheet: Any, columns: set[int]) -> Iterator[Sequence[Any]]:
    """Yield the values of each row, and add the numbers of the columns that have such dates to `columns`."""
    for cells in sheet.iter_rows():
        if not cells:  # a sheet may have a million such rows
            yield ()
            continue
        values = [cell.value for cell in cells]
        for index, value in enumerate(values):
            if type(value) in {int, float} and value >= 0:
                with suppress(OverflowError, ValueError, IndexError):  # it is no date, or its style is missing
                    if cells[index].style_array.numFmtId in _FORMAT_IDS:
                        values[index] = from_excel(value, sheet.parent.epoch)
                        columns.add(index + 1)
        yield values

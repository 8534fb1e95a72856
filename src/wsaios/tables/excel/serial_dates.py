"""Recognize stored rows that have a workbook's serial numbers in place of its dates."""

from contextlib import suppress
from typing import Any

from openpyxl.utils.datetime import MAC_EPOCH, WINDOWS_EPOCH, from_excel

from wsaios.tables.excel.rows import cell_value
from wsaios.tables.excel.sheets import json_value


def differ_only_in_dates(stored: Any, rows: list[dict[str, Any]]) -> bool:
    """Return whether `stored` is a list of the same rows, except that it has some dates as their serial numbers."""
    if not isinstance(stored, list) or len(stored) != len(rows):
        return False
    return all(
        isinstance(earlier, dict)
        and earlier.keys() == row.keys()
        and all(earlier[name] == cell or _is_serial_of(earlier[name], cell) for name, cell in row.items())
        for earlier, row in zip(stored, rows, strict=True)
    )


def _is_serial_of(serial: Any, cell: object) -> bool:
    # A column that is declared as text has the number's digits.
    with suppress(TypeError, ValueError, OverflowError):
        dates = (from_excel(float(serial), epoch) for epoch in (WINDOWS_EPOCH, MAC_EPOCH))
        return any(json_value(cell_value(date)) == cell for date in dates)
    return False

"""Read a sheet of an .xlsx workbook."""

import re
import warnings
import zipfile
from collections.abc import Collection, Generator
from contextlib import closing
from datetime import date, datetime, time, timedelta
from functools import partial
from itertools import dropwhile, islice
from operator import is_
from typing import IO, Any, Final

import openpyxl

from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.tables.formats.header import SAMPLE_ROWS, Header, Record, find_header, matches, note_header
from wsaios.tables.formats.rows import MAX_ROW_BYTES, ROW_TOO_LONG, Findings, Row
from wsaios.tables.options import TableOptions

MAX_UNPACKED_BYTES: Final = 512 << 20
_MAX_CELLS: Final = 50_000_000
_CELL_BYTES: Final = 64
_MAX_LINES: Final = 1 << 20
_EXACT_INTEGERS: Final = 2**53
_ESCAPED_CONTROL: Final = re.compile(r"_x(00[01][0-9A-F])_")
_Line = tuple[int, list[Any]]


def sheet_rows(
    stream: IO[bytes],
    source: str,
    options: TableOptions,
    wanted: Collection[str],
    findings: Findings,
    max_bytes: int | None = None,
    *,
    typed: bool = False,
) -> list[Row]:
    """Return the rows of the chosen sheet, or else of the first visible one that has the most wanted columns.

    Formulas give their stored results. Empty cells become "". Unless the rows are `typed`, dates become ISO 8601 text
    and durations seconds. `max_bytes` limits the sheet's text, with 64 bytes added for each cell.

    Raises:
        InputError: the workbook is damaged or too large, the sheet does not exist, or a row does not fit the header.
    """
    try:
        with warnings.catch_warnings(action="ignore"):  # about styles and extensions, which hold no values
            lines = _read(stream, source, options, wanted, findings, max_bytes)
    except InputError:
        raise
    except Exception as error:  # openpyxl passes on whatever its parsers raise
        reason = (
            f"this is not a readable .xlsx workbook ({error}); save it as .xlsx or CSV, or extract it from its archive"
        )
        raise InputError(source, "", reason) from error
    if not lines:
        return []
    records, index = _records(lines), 0
    if options.header_line is None:
        index = find_header(records, wanted)
        note_header(records, index, wanted, findings)
    # A sheet stores no empty cells at the end of a row.
    width = max(len(cells) for _, cells in lines[index:])
    line, names = records[index]
    header = Header(Record(line, names + [""] * (width - len(names))), source, wanted, findings)
    if width * len(lines) > _MAX_CELLS:
        raise _too_many_cells(source)
    if max_bytes is not None and width * len(lines) * _CELL_BYTES > max_bytes:
        raise _too_large(source, max_bytes)
    rows: list[Row] = []
    for line, cells in lines[index + 1 :]:
        padded = [*(cells if typed else map(_json_value, cells)), *[""] * (width - len(cells))]
        if (values := header.values(padded, len(rows) + 1, line)) is not None:
            rows.append(Row(len(rows) + 1, line, values))
    if rows:
        header.note_total(rows[-1].values, len(rows))
    return rows


def _read(
    stream: IO[bytes],
    source: str,
    options: TableOptions,
    wanted: Collection[str],
    findings: Findings,
    max_bytes: int | None,
) -> list[_Line]:
    with zipfile.ZipFile(stream) as archive:
        if sum(each.file_size for each in archive.infolist()) > MAX_UNPACKED_BYTES:
            reason = f"the workbook is larger than {MAX_UNPACKED_BYTES >> 20} MiB when unpacked; save it as CSV"
            raise InputError(source, "", reason)
    first = options.header_line or 1

    def rank(sheet: Any) -> tuple[bool, bool, int]:
        with closing(_lines(sheet, source, first, max_bytes)) as lines:
            records = _records(list(islice(lines, SAMPLE_ROWS)))
        hits = matches(records[find_header(records, wanted)].cells, wanted) if records else 0
        return sheet.sheet_state == "visible", len(records) > 1, hits

    with closing(openpyxl.load_workbook(stream, read_only=True, data_only=True, keep_links=False)) as book:
        sheets = {sheet.title: sheet for sheet in book.worksheets}
        name = options.sheet
        if name is None:
            name = max(sheets.values(), key=rank).title if len(sheets) > 1 else next(iter(sheets))
            if others := [each for each in sheets if each != name]:
                findings.add(
                    "sheet",
                    f"read the sheet {name!r}, not {listed(others)} (choose with " + option("sheet", ANY_VALUE) + ")",
                )
        elif name not in sheets:
            raise InputError(
                source, "", f"no sheet {name!r:.80}; give " + option("sheet") + f" one of {listed(sheets)}"
            )
        return list(_lines(sheets[name], source, first, max_bytes))


def _lines(sheet: Any, source: str, first: int, max_bytes: int | None) -> Generator[_Line, None, None]:
    """Yield the rows that are not empty, from row `first` on, without the empty cells at their end."""
    sheet.reset_dimensions()  # some programs store a wrong size, which would cut the table off
    count = size_bytes = 0
    for line, stored in enumerate(sheet.iter_rows(values_only=True), 1):
        count += len(stored)
        if count > _MAX_CELLS or line > _MAX_LINES:
            raise _too_many_cells(source)
        # Formatting alone can extend a row to the sheet's last column, or a sheet to its last row.
        filled = list(dropwhile(partial(is_, None), reversed(stored)))[::-1]
        row_bytes = sum(len(cell) for cell in filled if type(cell) is str)
        if row_bytes > MAX_ROW_BYTES:
            raise InputError(source, f"line {line}", ROW_TOO_LONG)
        size_bytes += row_bytes + len(filled) * _CELL_BYTES
        if max_bytes is not None and size_bytes > max_bytes:
            raise _too_large(source, max_bytes)
        cells = list(map(_value, filled))
        while cells and not str(cells[-1]).strip():
            cells.pop()
        if cells and line >= first:
            yield line, cells


def _records(lines: list[_Line]) -> list[Record]:
    return [Record(line, [str(_json_value(cell)) for cell in cells]) for line, cells in lines[:SAMPLE_ROWS]]


def _value(cell: object) -> object:
    if isinstance(cell, str):
        return _ESCAPED_CONTROL.sub(lambda found: chr(int(found[1], 16)), cell)
    if isinstance(cell, float) and cell.is_integer() and abs(cell) < _EXACT_INTEGERS:
        return int(cell)
    if isinstance(cell, datetime) and cell.time() == time():
        return cell.date()
    return "" if cell is None else cell


def _json_value(cell: object) -> object:
    if isinstance(cell, date | time):
        return cell.isoformat()
    return cell.total_seconds() if isinstance(cell, timedelta) else cell


def _too_large(source: str, max_bytes: int) -> InputError:
    reason = f"the sheet may expand to at most {max_bytes >> 20} MiB, or {max_bytes // _CELL_BYTES:,} cells; use CSV"
    return InputError(source, "", reason)


def _too_many_cells(source: str) -> InputError:
    return InputError(source, "", f"the sheet has more than {_MAX_CELLS:,} cells or {_MAX_LINES:,} rows; use CSV")

"""Write a table as CSV that is safe to open in a spreadsheet."""

import csv
import re
from collections import Counter
from pathlib import Path
from typing import Final

from wsaios.kernel.reports.views import amount
from wsaios.tables.formats.numbers import is_number, without_unit
from wsaios.tables.formula_escape import FORMULA, is_escaped
from wsaios.tables.output.table import Table, json_text

_CHANGED_AS_NUMBER: Final = re.compile(r"0[0-9]+|[0-9]{16,}")
_WARNINGS: Final = {
    "formula": "put an apostrophe before {} that a spreadsheet would read as a formula",
    "digits": "Excel and pandas may drop leading zeros or round long ids ({}) unless you import the column as text",
    "nul": "some programs, such as pandas, cut text off at a NUL character ({})",
}


def write_csv(table: Table, path: Path) -> list[str]:
    """Write RFC 4180 CSV with a header row, and return warnings for the user."""
    counts: Counter[str] = Counter()
    shown: dict[str, str] = {}
    # Without the byte order mark, Excel reads the file in the system's legacy encoding.
    with path.open("w", encoding="utf-8-sig", newline="") as file:
        writer = csv.writer(file, delimiter=table.style.delimiter)
        writer.writerow([_cell(name, "", counts, once=name in table.escaped_once) for name in table.columns])
        # A field holds a part of the result, so it is escaped like the result.
        rules = [(_kind_of(name, table), name in table.escaped_once) for name in table.columns]
        for row in table.shown_rows(shown):
            values = map(_with_decimal_comma, row) if table.style.decimal_comma else row
            cells = zip(rules, values, strict=True)
            writer.writerow([_cell(value, kind, counts, once=once) for (kind, once), value in cells])
    warnings = [
        f"{warning.format(amount(counts[kind], 'cell'))}; .xlsx and .parquet keep such text unchanged"
        for kind, warning in _WARNINGS.items()
        if counts[kind]
    ]
    if shown:
        cells_like = f"cells such as {next(iter(shown.values())):.40}"
        warnings.append(f"{cells_like} are written as the workbook shows them; .jsonl and .parquet have bare numbers")
    return warnings


def _with_decimal_comma(value: object) -> object:
    return json_text(value).replace(".", ",") if isinstance(value, float) else value


def _is_amount(text: str) -> bool:
    """Return whether a spreadsheet reads a text as a number. It knows ``-5 €`` and ``-5%``, but not ``-5 USD``."""
    return is_number(text) or (not any(map(str.isalpha, text)) and is_number(without_unit(text)))


def _kind_of(column: str, table: Table) -> str:
    """Return the name by which a column's cells are escaped. With the option `into`, the input may have ``result``."""
    if table.is_from_result(column):
        return "result"
    return "" if column == "result" else column


def _cell(value: object, column: str, counts: Counter[str], *, once: bool) -> str:
    """Return the text of a cell, and count it under each warning that applies. `once` adds no second apostrophe."""
    if value is None:
        return ""
    text = value if isinstance(value, str) else json_text(value)
    if column == "id" and _CHANGED_AS_NUMBER.fullmatch(text):
        counts["digits"] += 1
    if "\0" in text:
        counts["nul"] += 1
    if not isinstance(value, str) or not FORMULA.match(text):
        return text
    if once and is_escaped(text):
        return text
    # Labels and the values of a CSV input are strings, and an apostrophe would spoil those that are numbers.
    # In the input, a plus sign usually starts a phone number, from which a spreadsheet would drop it.
    if text.startswith(("-", "+") if column == "result" else "-") and _is_amount(text):
        return text
    counts["formula"] += 1
    return f"'{text}"

"""What a download takes over from an uploaded file, so that it opens in the same spreadsheet as that file did."""

from collections.abc import Mapping
from datetime import date
from typing import Annotated, Any, Final

import msgspec

from wsaios.tables.table import Table

STYLE_KEY: Final = "input_style"
"""The key of an `InputStyle` in a batch's metadata."""
_DELIMITERS: Final = ",;\t|"


class InputStyle(msgspec.Struct, frozen=True, omit_defaults=True):
    """The separators of a CSV file, and the columns of a workbook that hold only dates."""

    delimiter: Annotated[str, msgspec.Meta(pattern=rf"\A[{_DELIMITERS}]\Z")] = ","
    decimal_comma: bool = False
    dates: tuple[str, ...] = ()


def style_of(table: Table) -> InputStyle:
    """Return the style of an input. This reads a workbook once more."""
    first = table.first_file
    if first.kind == "csv" and first.delimiter in _DELIMITERS:
        return InputStyle(first.delimiter, first.decimal_comma and first.delimiter != ",")
    if table.kind != "xlsx" or not table.has_types:
        return InputStyle()
    has_only_dates: dict[str, bool] = {}
    for row in table.typed_sheet():
        for name, value in row.values.items():
            if value is not None and value != "":
                has_only_dates[name] = has_only_dates.get(name, True) and isinstance(value, date)
    return InputStyle(dates=tuple(name for name, is_dates in has_only_dates.items() if is_dates))


def style_in(meta: Mapping[str, Any], names: Mapping[str, str]) -> InputStyle:
    """Return a batch's style for the input columns in `names`, under their names in the results."""
    try:
        style = msgspec.convert(meta.get(STYLE_KEY, {}), InputStyle)
    except msgspec.ValidationError:  # a client may have put anything into the metadata
        return InputStyle()
    return msgspec.structs.replace(style, dates=tuple(names[name] for name in style.dates if name in names))

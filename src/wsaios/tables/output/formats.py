"""Choose the format of a result file by its extension.

``.json``, ``.tsv`` and other spreadsheet formats are refused. Any other name gets JSON Lines.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.message import option
from wsaios.tables.output.table import Table

TableWriter = Callable[[Table, Path], list[str]]
"""Writes a table to a path, and returns warnings for the user."""

_UNSUPPORTED: Final = (".json", ".tsv", ".xls", ".xlsb", ".xlsm", ".ods")


def check_extension(path: Path) -> None:
    """Check that the name does not promise a format that cannot be written.

    Raises:
        InvalidInput: it does.
    """
    if path.suffix.lower() in _UNSUPPORTED:
        reason = f"results cannot be written as {path.suffix}; use .jsonl (JSON lines), .csv, .xlsx or .parquet"
        raise InvalidInput(option("out"), reason)


def is_spreadsheet(path: Path) -> bool:
    """Return whether a file's format has only single values in its cells."""
    return path.suffix.lower() in {".csv", ".xlsx"}


def writer_for(path: Path, rows: int = 0, columns: int = 0) -> TableWriter | None:
    """Return the writer for a table of this size, or None for JSON Lines, which any other extension gets.

    Raises:
        MissingExtra: the format's library is not installed.
        InvalidInput: the format cannot hold that many rows or columns.
    """
    match path.suffix.lower():
        case ".csv":
            from wsaios.tables.output.csv_file import write_csv  # noqa: PLC0415  # not needed at start-up

            return write_csv
        case ".xlsx":
            from wsaios.tables.output.excel_file import check_size, write_excel  # noqa: PLC0415  # slow to import

            check_size(rows, columns)
            return write_excel
        case ".parquet":
            try:
                from wsaios.tables.output.parquet_file import write_parquet  # noqa: PLC0415  # an extra
            except ModuleNotFoundError as error:
                raise MissingExtra("pyarrow, which writes .parquet files,", "parquet") from error
            return write_parquet
        case _:
            return None

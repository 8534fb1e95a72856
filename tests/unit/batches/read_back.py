"""Read result files with libraries other than those that wrote them."""

import csv
import json

import duckdb
import openpyxl
from openpyxl.utils.escape import unescape


def read_back(path):
    """Return the header and the rows of a result file, each as a list."""
    match path.suffix.lower():
        case ".csv":
            with path.open(encoding="utf-8-sig", newline="") as file:
                return list(csv.reader(file, strict=True))
        case ".xlsx":
            cells = list(openpyxl.load_workbook(path).active.iter_rows())
            assert not [cell for row in cells for cell in row if cell.data_type == "f" or cell.hyperlink]
            # openpyxl leaves Excel's _xHHHH_ escapes in the text.
            return [[unescape(c.value) if isinstance(c.value, str) else c.value for c in row] for row in cells]
        case ".parquet":
            with duckdb.connect() as connection:
                table = connection.read_parquet(str(path))
                return [table.columns, *map(list, table.fetchall())]
    rows = [json.loads(line) for line in path.read_bytes().splitlines()]
    return [list(rows[0]), *(list(row.values()) for row in rows)]

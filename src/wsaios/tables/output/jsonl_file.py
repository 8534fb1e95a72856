"""Write a table as JSON Lines."""

from pathlib import Path

import msgspec

from wsaios.tables.output.table import Table


def write_jsonl(table: Table, path: Path) -> list[str]:
    """Write one object for each row. There are never warnings, because every value fits."""
    encoder = msgspec.json.Encoder()
    with path.open("wb") as file:
        for chunk in table.chunks():
            rows = [{name: row[name] for name in table.columns if name in row} for row in chunk]
            file.write(encoder.encode_lines(rows))
    return []

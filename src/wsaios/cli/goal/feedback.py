"""``wsaios goal feedback``: send the rows of a table as feedback."""

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.views import amount
from wsaios.sdk.remote.client import Client
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.numbers import plain_number
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import TableOptions
from wsaios.tables.table import Table

_ID_COLUMN: Final = "task_id"


class RefusedRow(msgspec.Struct):
    """A row whose values were not recorded."""

    row: int
    place: str
    reason: str


class Summary(msgspec.Struct):
    """What became of a table's rows. `empty` counts those without a value, and `notes` says how it was read."""

    recorded: int
    empty: int
    refused: list[RefusedRow]
    notes: list[str]

    def line(self) -> str:
        """Return the counts as one line."""
        parts = [f"{amount(self.recorded, 'row')} recorded"]
        if self.empty:
            parts.append(f"{self.empty:,} without a value")
        if self.refused:
            parts.append(f"{len(self.refused):,} refused")
        return ", ".join(parts)


def send_table(client: Client, path: Path, options: TableOptions) -> Summary:
    """Send the columns that the goals' metrics read. Nothing is sent unless the whole table can be read.

    Raises:
        InputError: the file is malformed, or lacks the columns.
        InvalidInput: no goal takes feedback.
    """
    goals = [msgspec.convert(goal["options"], GoalOptions) for goal in client.goals.all()]
    names = sorted({name for goal in goals for name in goal.feedback_names})
    if not names:
        raise InvalidInput("feedback", "no goal in this ledger has the option feedback")
    table = Table(path, str(path), options, wanted=(_ID_COLUMN, *names))
    rows = list(table.rows())
    _check_columns(rows, names, table.name)
    refused = []
    sent = []
    reports = []
    for row in rows:
        cells = {name: row.values[name] for name in names if _text(row.values.get(name))}
        task_id = _text(row.values.get(_ID_COLUMN))
        if row.failure or (cells and not task_id):
            refused.append(RefusedRow(row.number, row.place, row.failure or f"it has no {_ID_COLUMN}"))
        elif cells:
            sent.append(row)
            reports.append({_ID_COLUMN: task_id} | {name: _number(cell, table) for name, cell in cells.items()})
    empty = len(rows) - len(sent) - len(refused)
    errors = client.goals.feedback_many(reports)
    refused += [RefusedRow(sent[index].number, sent[index].place, str(error)) for index, error in errors.items()]
    return Summary(len(sent) - len(errors), empty, sorted(refused, key=lambda refusal: refusal.row), table.notes)


def _check_columns(rows: Sequence[Row], names: Sequence[str], source: str) -> None:
    columns = {column for row in rows for column in row.values}
    if rows and _ID_COLUMN not in columns:
        raise missing_column(rows[0], _ID_COLUMN, source)
    if rows and columns.isdisjoint(names):
        raise InputError(source, "", f"it has no column that a goal's metric reads: {', '.join(names)}")


def _text(cell: object) -> str:
    return "" if cell is None else str(cell).strip()


def _number(cell: object, table: Table) -> object:
    """Return the number that a text cell holds, and any other cell as it is."""
    if isinstance(cell, str) and "_" not in cell:  # `float` would read 1_2 as 12
        with suppress(ValueError):
            return float(plain_number(cell, decimal_comma=table.decimal_comma))
    return cell

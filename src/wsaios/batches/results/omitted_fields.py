"""Report the rows in which a null stands for a field that the model left out, so that it is not taken for an answer.

The summary's JSON has their number as `omitted_fields`.
"""

from collections.abc import Iterator
from typing import Final

import msgspec

from wsaios.kernel.reports.views import amount

_NAMED_ROWS: Final = 5


class OmittedFields(msgspec.Struct):
    """How many `rows` lacked a field. `ids` has the ids of the first ones by row number; the default is that number."""

    rows: int = 0
    ids: dict[int, object] = {}

    def add(self, number: int) -> None:
        """Count a row."""
        self.rows += 1
        if len(self.ids) < _NAMED_ROWS:
            self.ids[number] = number

    def set_id(self, number: int, row_id: object) -> None:
        """Record the id of a row, if it is one of those that are named."""
        if number in self.ids:
            self.ids[number] = row_id


def omitted_field_lines(omitted: OmittedFields | None) -> Iterator[str]:
    """Yield the summary's line on those rows."""
    if omitted is None or not omitted.rows:
        return
    names = ", ".join(_row_name(number, row_id) for number, row_id in omitted.ids.items())
    if unnamed := omitted.rows - len(omitted.ids):
        names += f" and {unnamed:,} more"
    yield f"omitted fields: {amount(omitted.rows, 'row')} got null for a field that the model left out; check {names}"


def _row_name(number: int, row_id: object) -> str:
    return f"row {number}" if row_id == number else f"row {number} ({row_id!r:.80})"

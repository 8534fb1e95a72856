"""The input columns that ``--keep-columns`` copies into the results."""

from collections.abc import Iterator
from typing import Any

from wsaios.kernel.errors import InputError
from wsaios.sdk.batch.input_file import InputTable
from wsaios.sdk.batch.rows.reader import CheckedInput, RowSelection


class KeptColumns:
    """All columns of a checked input. `names` are their names in the results, in order of first appearance."""

    def __init__(self, table: InputTable, selection: RowSelection, checked: CheckedInput) -> None:
        """Read the input to find its columns.

        Raises:
            InputError: a column is named ``result``, or the input has changed since it was checked.
        """
        self._table = table
        self._count = checked.rows
        found: dict[str, None] = {}
        for row in table.verified_rows(self._count):
            if "result" in row.values:
                reason = "--keep-columns cannot keep the column 'result', because the results have one of that name"
                raise InputError(table.name, row.place, f"{reason}; rename the column, or omit --keep-columns")
            found.update(dict.fromkeys(row.values))
        self._names = {name: name for name in found}
        if selection.id_column == "id":
            del self._names["id"]
        elif "id" in found:
            # Refusing it would send the user to --id, which makes another batch and runs every row again.
            while self._names["id"] in found:
                self._names["id"] = f"input_{self._names['id']}"
        self.names = tuple(self._names.values())

    def values(self) -> Iterator[dict[str, Any]]:
        """Yield the kept values of each row, in order.

        Raises:
            InputError: after the last row, if the input has changed since it was checked.
        """
        names = self._names
        for row in self._table.verified_rows(self._count):
            yield {names[name]: value for name, value in row.values.items() if name in names}

"""The input columns that ``--keep-columns`` copies into the results."""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from wsaios.kernel.errors import InputError
from wsaios.planning.inputs.reader import CheckedInput, RowSelection, read_rows
from wsaios.planning.inputs.rows import Row
from wsaios.sdk.batch.input_file import InputFile


class KeptColumns:
    """All columns of a checked input. `names` are their names in the results, in order of first appearance."""

    def __init__(self, file: InputFile, selection: RowSelection, checked: CheckedInput) -> None:
        """Read the input to find its columns.

        Raises:
            InputError: a column is named ``result``, or the input has changed since it was checked.
        """
        self._file = file
        self._selection = selection
        self._checked = checked
        found: dict[str, None] = {}
        for row in self._rows():
            if "result" in row.values:
                reason = "--keep-columns cannot keep the column 'result', because the results have one of that name"
                raise InputError(file.source, row.place, f"{reason}; rename the column, or omit --keep-columns")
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
        for row in self._rows():
            yield {names[name]: value for name, value in row.values.items() if name in names}

    def _rows(self) -> Iterator[Row]:
        chunks = self._file.unchanged(self._checked.digest)
        yield from islice(read_rows(chunks, source=self._file.source, kind=self._selection.kind), self._checked.rows)
        chunks.verify()

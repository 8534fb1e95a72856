"""The columns that results get beside their own: the input's, with `keep_columns`, and those of a schema."""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.reader import CheckedInput, RowSelection
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.task import MODEL
from wsaios.tables.originals import Originals, python_values
from wsaios.tables.output.layout import INPUT_PREFIX, RESULT_COLUMNS, free_name, free_names
from wsaios.tables.source import InputTable
from wsaios.tables.table import TYPED_KINDS


class KeptColumns:
    """All columns of a checked input. `names` are their names in the results, in order of first appearance.

    `originals` has their own types, if both the input and the results have a format with more types than JSON.
    """

    def __init__(
        self, table: InputTable, selection: RowSelection, checked: CheckedInput, out: str = "", *, keep_all: bool = True
    ) -> None:
        """Read the input to find its columns. `out` is the name of the results file.

        Without `keep_all`, only the table's `always_kept` columns are kept.

        Raises:
            InputError: the input has changed since it was checked.
        """
        self._table = table
        self._count = checked.rows
        columns = dict.fromkeys(table.always_kept)
        if keep_all:
            for row in table.verified_rows(self._count):
                columns.update(dict.fromkeys(row.values))
        if selection.id_column == "id":
            columns.pop("id", None)
        # The input may be a results file, with its own `id` and `result`.
        self._names = free_names(columns, RESULT_COLUMNS, INPUT_PREFIX)
        self.names = tuple(self._names.values())
        is_typed = table.has_types and Path(out).suffix.lower()[1:] in TYPED_KINDS
        self.originals = Originals(table, self._names, free_name("row", self.names, "$")) if is_typed else None

    def values(self) -> Iterator[dict[str, Any]]:
        """Yield the kept values of each row, in order.

        Raises:
            InputError: after the last row, if the input has changed since it was checked.
        """
        names = self._names
        for row in self._table.verified_rows(self._count):
            kept = {names[name]: value for name, value in row.values.items() if name in names}
            yield kept if self.originals is None else {self.originals.row_key: row.number, **kept}


def typed_rows(table: InputTable, count: int) -> list[dict[str, Any]]:
    """Return the first `count` rows, with the values of a Parquet file or a workbook in their own types."""
    rows = [dict(row.values) for row in table.verified_rows(count)]
    if rows and table.has_types:
        with Originals(table, {name: name for name in rows[0]}, "").reader() as take:
            for name, column in take(table.only or range(1, count + 1)).items():
                for row, value in zip(rows, python_values(column), strict=True):
                    row[name] = value
    return rows


def result_schema(stages: Sequence[str], prompts: Prompts | None, models: Mapping[str, ServedModel]) -> object:
    """Return the schema of what the last of these handlers answers, or None. The batch's own is only for the first."""
    if len(stages) == 1 and prompts is not None:
        if prompts.lines is not None:
            return None
        if "schema" in prompts.shared:
            return prompts.shared["schema"]
    model = models.get(stages[-1].removeprefix(MODEL)) if stages[-1].startswith(MODEL) else None
    return None if model is None else model.config.schema

"""The columns that results get beside their own: the input's, with `keep_columns`, and those of a schema."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.reader import CheckedInput, RowSelection
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.tasks.task import MODEL
from wsaios.tables.formats.extra_rows import ROW_COLUMN
from wsaios.tables.formats.rows import Row
from wsaios.tables.originals import originals_of, python_values
from wsaios.tables.output.layout import INPUT_PREFIX, RESULT_COLUMNS, free_name, free_names
from wsaios.tables.source import InputTable


class KeptColumns:
    """All columns of a checked input. `names` are their names in the results, in order of first appearance.

    `originals` has their own types, if the input has more types than JSON, and the results can show them.
    """

    def __init__(
        self,
        table: InputTable,
        selection: RowSelection,
        checked: CheckedInput,
        out: str = "",
        *,
        keep_all: bool = True,
        with_blank: bool = False,
    ) -> None:
        """Read the input to find its columns. `out` is the name of the results file.

        Without `keep_all`, only the table's `always_kept` columns are kept. `with_blank` includes its blank rows.

        Raises:
            InputError: the input has changed since it was checked.
        """
        self._table = table
        self._count = checked.rows
        self._with_blank = with_blank
        self._id_column = selection.id_column
        typed_formats = {".xlsx", ".parquet", ".csv"} if table.kind == "xlsx" else {".xlsx", ".parquet"}
        self._is_typed = table.has_types and Path(out).suffix.lower() in typed_formats
        columns = dict.fromkeys(table.always_kept)
        if keep_all:
            for row in islice(self.rows(), 1 if table.has_fixed_columns else None):
                columns.update(dict.fromkeys(row.values))
        if ROW_COLUMN in table.findings.added_columns:
            columns.pop(ROW_COLUMN, None)
        self.input_names = tuple(columns)
        if selection.id_column == "id":
            columns.pop("id", None)
        # The input may be a results file, with its own `id` and `result`.
        self._keep(free_names(columns, RESULT_COLUMNS, INPUT_PREFIX))

    def keep_own_names(self, replaced: Collection[str]) -> None:
        """Keep all but the `replaced` columns under their own names, for the option `into`.

        A column ``id`` takes the place of the results' own, so that no further column of ids is added.
        """
        kept = [name for name in self.input_names if name not in replaced and not name == self._id_column == "id"]
        if self._id_column == ROW_COLUMN and self._table.options.skips_extra_rows:
            kept = [name for name in kept if name != ROW_COLUMN]  # the reader adds it, and refuses a table that has it
        self._keep({name: name for name in kept})

    @property
    def replaces_ids(self) -> bool:
        """Whether `values` has a column ``id``, as it may after `keep_own_names`."""
        return "id" in self._names.values()

    def _keep(self, names: dict[str, str]) -> None:
        self._names = names
        self.names = tuple(name for name in names.values() if name != "id")
        row_key = free_name("$row", self.names, "$")
        # An id column named `id` is not repeated among the kept ones, so the ids take its format.
        typed = names | {"id": "id"} if self._id_column == "id" and self._table.kind == "xlsx" else names
        self.originals = originals_of(self._table, typed, row_key) if self._is_typed else None

    def rows(self) -> Iterator[Row]:
        """Yield the rows of the input that the results have. Raises as `values` does."""
        return result_rows(self._table, self._count, with_blank=self._with_blank)

    def values(self) -> Iterator[dict[str, Any]]:
        """Yield the kept values of each row, in order.

        Raises:
            InputError: after the last row, if the input has changed since it was checked.
        """
        names = self._names
        for row in self.rows():
            yield {names[name]: value for name, value in row.values.items() if name in names}

    def verify(self) -> None:
        """Raise `InputError` if the input has changed since it was checked."""
        self._table.verify(self._table.digest)


def result_rows(table: InputTable, count: int, *, with_blank: bool) -> Iterator[Row]:
    """Yield the `count` rows of a batch, and `with_blank` also those that it skips. Raises as `verified_rows` does."""
    if with_blank and table.blank is not None:
        return table.with_blank_rows().verified_rows(count + len(table.blank))
    return table.verified_rows(count)


def typed_rows(table: InputTable, input_rows: Iterable[Row]) -> list[dict[str, Any]]:
    """Return some rows of a table, with the values of a Parquet file or a workbook in their own types."""
    by_number = {row.number: dict(row.values) for row in input_rows}
    rows = list(by_number.values())
    if rows and table.has_types:
        with originals_of(table, {name: name for name in rows[0]}, "").reader() as take:
            for name, column in take(list(by_number)).items():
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

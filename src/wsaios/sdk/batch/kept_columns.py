"""The columns that results get beside their own: the input's, with `keep_columns`, and a schema's fields."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import option
from wsaios.kernel.task import MODEL
from wsaios.scheduler.planning.json_schema import schema_fields
from wsaios.sdk.batch.input_file import InputTable
from wsaios.sdk.batch.rows.prompts import Prompts
from wsaios.sdk.batch.rows.reader import CheckedInput, RowSelection
from wsaios.tables.output.layout import INPUT_PREFIX, RESULT_COLUMNS, free_names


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
                flag = option("keep_columns")
                reason = flag + " cannot keep the column 'result', because the results have one of that name"
                raise InputError(table.name, row.place, reason + "; rename the column, or omit " + flag)
            found.update(dict.fromkeys(row.values))
        if selection.id_column == "id":
            del found["id"]
        # Refusing a column `id` would send the user to `id_column`, which makes another batch and runs every row again.
        self._names = free_names(found, RESULT_COLUMNS, INPUT_PREFIX)
        self.names = tuple(self._names.values())

    def values(self) -> Iterator[dict[str, Any]]:
        """Yield the kept values of each row, in order.

        Raises:
            InputError: after the last row, if the input has changed since it was checked.
        """
        names = self._names
        for row in self._table.verified_rows(self._count):
            yield {names[name]: value for name, value in row.values.items() if name in names}


def declared_fields(models: Mapping[str, ServedModel], handler: str) -> tuple[str, ...]:
    """Return the fields of the schema in the settings of the model that this handler runs, if it runs one."""
    model = models.get(handler.removeprefix(MODEL)) if handler.startswith(MODEL) else None
    return () if model is None else schema_fields(model.config.schema)


def answer_fields(stages: Sequence[str], prompts: Prompts | None, models: Mapping[str, ServedModel]) -> tuple[str, ...]:
    """Return the fields of what the last of these handlers answers. The option `schema` applies only to the first."""
    if len(stages) == 1 and prompts is not None:
        if prompts.lines is not None:
            return ()
        if "schema" in prompts.shared:
            return schema_fields(prompts.shared["schema"])
    return declared_fields(models, stages[-1])

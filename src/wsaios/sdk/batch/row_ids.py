"""Look up the ids that rows have in a batch's output files: the ``--id`` column, or else the row number."""

from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from wsaios.kernel.errors import InputError
from wsaios.sdk.batch.input_file import STANDARD_INPUT, InputFile, InputTable
from wsaios.sdk.batch.result_files import RowId
from wsaios.sdk.batch.rows.reader import text_column
from wsaios.tables.formats.mapping import row_id
from wsaios.tables.options import TableOptions


def ids_of(meta: Mapping[str, Any], rows: Collection[int]) -> dict[int, RowId]:
    """Return the ids of these data rows (counted from 1); with an id column, this reads the input again.

    Raises:
        InputError: the input is missing, or has changed since the batch ran.
    """
    column, source = meta.get("id"), meta.get("input")
    if not isinstance(column, str) or not isinstance(source, str) or not rows:
        return {number: number for number in rows}
    if source == STANDARD_INPUT:
        raise InputError("standard input", "", "it was not kept; the ids are in the errors file")
    options = msgspec.convert(meta.get("reading") or {}, TableOptions)
    wanted = meta.get("wanted", [column])
    table = InputTable(InputFile(source), options, wanted, text_column(wanted, column))
    table.verify(str(meta.get("digest")))
    found = (row for row in table.verified_rows(max(rows)) if row.number in rows)
    return {row.number: row_id(row, column, source=source) for row in found}

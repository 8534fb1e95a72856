"""Look up the ids that rows have in a batch's output files: the ``--id`` column, or else the row number."""

from collections.abc import Collection, Mapping
from typing import Any

from wsaios.planning.inputs.mapping import row_id
from wsaios.planning.inputs.reader import kind_of, read_rows
from wsaios.sdk.batch.input_file import InputFile
from wsaios.sdk.batch.result_files import RowId


def ids_of(meta: Mapping[str, Any], rows: Collection[int]) -> dict[int, RowId]:
    """Return the ids of these data rows (counted from 1); with an id column, this reads the input again.

    Raises:
        InputError: the input is missing, or has changed since the batch ran.
    """
    column, source = meta.get("id"), meta.get("input")
    if not isinstance(column, str) or not isinstance(source, str) or not rows:
        return {number: number for number in rows}
    last = max(rows)
    found: dict[int, RowId] = {}
    chunks = InputFile(source).unchanged(str(meta.get("digest")))
    for row in read_rows(chunks, source=source, kind=kind_of(source)):
        if row.number in rows:
            found[row.number] = row_id(row, column, source=source)
        if row.number >= last:
            break
    chunks.verify()
    return found

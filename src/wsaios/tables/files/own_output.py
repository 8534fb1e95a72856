"""Recognise the files that batches, exports and comparisons have written into an input's folder."""

from collections.abc import Collection, Mapping
from typing import Final

from wsaios.kernel.ids import decode
from wsaios.tables.documents.reading import DOCUMENT_SUFFIXES, suffix_of
from wsaios.tables.files.documents import PATH_COLUMN
from wsaios.tables.joined import FILE_COLUMN

_OUTPUT_COLUMNS: Final = ({"row", "state", "result", "failure"}, {"row", "result", "error"}, {"row", "agree"})
"""Columns that an export, a readable export and a comparison have."""
_READABLE_COLUMNS: Final = frozenset({"row", "error"})
"""Columns that a readable export has even without ``result``."""
_MARK_COLUMNS: Final = frozenset({"correct", "not_in_source", "model", "truncated", "prompt_warning", "thinking"})
"""Columns that a results file may have before those of the input."""


def is_own_output(name: str, first_row: Mapping[str, object], files: Collection[str]) -> bool:
    """Return whether a table is a results file, an errors file, an export or a comparison.

    `files` has the names of all the input's files.
    """
    columns = list(first_row)
    if columns[:2] == (["id", "row"] if ".errors." in name else ["id", "result"]):
        return True
    if any(output_columns.issubset(columns) for output_columns in _OUTPUT_COLUMNS):
        return True

    # Without ``result``, a user's table could have the same columns, so a value must show where the row came from.
    if {"row", "id", "state", "failure"}.issubset(columns):
        return _is_task_id(str(first_row["id"]))
    # Beside a document, a table would be refused, so this skips none that could be read.
    if columns[:1] == ["id"] or (_READABLE_COLUMNS.issubset(columns) and columns[0] == PATH_COLUMN):
        document = str(first_row[columns[0]])
        return suffix_of(document) in DOCUMENT_SUFFIXES and document in files
    return False


def may_be_own_output(name: str, first_row: Mapping[str, object], tables: Collection[str]) -> bool:
    """Return whether a table looks like results for the other `tables`, without ``result``. A user's own may too."""
    columns = [column for column in first_row if column not in _MARK_COLUMNS]
    if columns[:2] == ["id", FILE_COLUMN] or (_READABLE_COLUMNS.issubset(columns) and FILE_COLUMN in columns[:2]):
        table = str(first_row[FILE_COLUMN])
        return table != name and table in tables
    return False


def _is_task_id(text: str) -> bool:
    try:
        decode(text)
    except ValueError:
        return False
    return True

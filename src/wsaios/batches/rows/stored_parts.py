"""What a batch with the option `split` stores, so that its parts can be joined from the ledger alone.

Samples, grades and exports have whole rows. Parts, with ids such as ``a.pdf#3``, show in a batch's status and errors,
in the dashboard, and in a viewer's download.
"""

from collections.abc import Mapping
from typing import Final

import msgspec

from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.value_type import FieldPath

PART_ID: Final = "$part"
"""The reserved column with a part's id, such as ``a.pdf#3``. It is the id column of the batch."""
SPLIT: Final = "$split"
"""The reserved column with a `StoredPart`, and the key of a `StoredSplit` in the batch's metadata."""
ON_CONFLICT: Final = ("fail", "first")
"""The values of the option `conflicts`."""


class StoredPart(msgspec.Struct, frozen=True, omit_defaults=True):
    """Says where a part belongs. A row that fits is stored as its only part.

    Attributes:
        row: The 1-based position of its row among those that the batch took from the input.
        row_id: That row's id.
        parts: The number of that row's parts.
        placeholder: The placeholder whose value is the part's text.
        space_before: For the first part of a text that was cut, the white space with which that text starts.
        space_after: The white space after the part's last other character, including that of skipped blank parts.
    """

    row: int
    row_id: str | int
    parts: int = 1
    placeholder: str = ""
    space_before: str = ""
    space_after: str = ""


class StoredSplit(msgspec.Struct, frozen=True):
    """Says how the parts of a batch are joined.

    Attributes:
        rows: The number of its input rows.
        cut_columns: The placeholders whose value was cut in any row.
        gives_passages: Whether the answers are vectors.
        has_schema: Whether they are labels or other values, and no free text.
        label_lists: The lists in an answer that have each item once.
        keeps_first: Whether a row whose parts give different labels or values takes the first, and does not fail.
    """

    rows: int
    cut_columns: list[str]
    gives_passages: bool
    has_schema: bool
    label_lists: list[FieldPath]
    keeps_first: bool = False


def split_in(meta: Mapping[str, object]) -> StoredSplit | None:
    """Return what a batch has recorded about its parts, or None if its rows are whole."""
    try:
        return msgspec.convert(meta.get(SPLIT), StoredSplit)
    except msgspec.ValidationError:  # it is absent, or the submitter has used the key for something else
        return None


def whole_rows(batch: BatchView) -> int:
    """Return the number of a batch's rows, with the parts of a row counted as one."""
    return (split_in(batch.meta) or batch).rows

"""Combine the values of a repeated ``--skip``."""

from collections.abc import Sequence

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.extra_rows import BLANK, skip_text
from wsaios.tables.options import TableOptions


def joined_skip(texts: Sequence[str] | None) -> str | None:
    """Return one value for all of them. Raises `InvalidInput` if they name several columns."""
    if not texts:
        return None
    values = {value for text in texts for value in TableOptions(skip=text).checked().skip_values}
    with_column = [value for value in values if ":" in value]
    if len(with_column) > 1:
        raise InvalidInput(option("skip"), "only one column can say which rows are blank", code="conflict")
    return skip_text(values - {BLANK} if with_column and len(texts) > 1 else values)

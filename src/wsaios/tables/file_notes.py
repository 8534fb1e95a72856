"""Notes that name several files of one input."""

from collections.abc import Sequence
from typing import Final

MAX_NAMED: Final = 100
"""The most files that one note names."""


def file_list(descriptions: Sequence[str], most: int = MAX_NAMED) -> str:
    """Join the descriptions of files, and count those beyond the first `most`."""
    others = len(descriptions) - most
    return ", ".join(descriptions[:most]) + (f" and {others:,} more" if others > 0 else "")

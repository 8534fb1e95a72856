"""The rows that the option `skip` leaves out of a table because their prompts have no text."""

import base64
import hashlib
import zlib
from array import array
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import compress, count, islice
from typing import Final

from wsaios.tables.formats.rows import Row

_MAX_DECODED_ROWS: Final = 1 << 27


class BlankRows:
    """The numbers of the blank rows among the first `limit` of a table. The other rows keep their numbers.

    Args:
        has_text: A byte for each of those rows, which is 0 if it is blank and otherwise 1.
    """

    def __init__(self, has_text: bytes, limit: int | None = None) -> None:
        self._has_text = has_text
        self._limit = limit
        self._count = has_text.count(0)

    def __len__(self) -> int:
        return self._count

    def __contains__(self, number: object) -> bool:
        return isinstance(number, int) and self._has_text[number - 1 : number] == b"\0"

    def __iter__(self) -> Iterator[int]:
        return (number for number, has_text in enumerate(self._has_text, 1) if not has_text)

    def count_others(self) -> int:
        """Return the length of `others`, without listing them."""
        return len(self._has_text) - self._count

    @cached_property
    def others(self) -> Sequence[int]:
        """The numbers of the rows that are not blank, in order."""
        return array("L", compress(count(1), self._has_text))

    def leave_out(self, rows: Iterable[Row]) -> Iterator[Row]:
        """Yield those of all the table's rows that are not blank."""
        return compress(islice(rows, self._limit), self._has_text)

    def digest(self) -> str:
        """Return a hex SHA-256 for a batch's key. `encoded` would differ between implementations of zlib."""
        return hashlib.sha256(self._has_text).hexdigest()

    def encoded(self) -> str:
        """Return the stored form, which takes about one character for every five rows, or fewer."""
        return base64.b64encode(zlib.compress(self._has_text)).decode()


def blank_rows_in(meta: Mapping[str, object]) -> BlankRows | None:
    """Return the rows that a batch has skipped as blank, from its metadata. A sample records none."""
    if not isinstance(stored := meta.get("blank_rows"), str):
        return None
    try:
        return BlankRows(zlib.decompressobj().decompress(base64.b64decode(stored), _MAX_DECODED_ROWS))
    except ValueError, zlib.error:  # the submitter has used the key for something else
        return None


def numbers_with_text(meta: Mapping[str, object], rows: int) -> Sequence[int] | None:
    """Return the input's row number for each of a batch's `rows`, if it records skipped blank rows."""
    blank = blank_rows_in(meta)
    return blank.others if blank is not None and blank.count_others() == rows else None

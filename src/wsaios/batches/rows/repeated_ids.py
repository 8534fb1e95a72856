"""Find duplicate row ids, using 8 bytes of memory per row."""

from array import array
from collections import Counter
from collections.abc import Iterable
from typing import Final, NamedTuple

_BUCKETS: Final = 256
_MAX_SUSPECTS: Final = 100_000


class Repeat(NamedTuple):
    """A duplicate id and the numbers of the two rows that have it."""

    id: str | int
    first: int
    second: int


class IdHashes:
    """Collects the 64-bit hashes of all ids in an input.

    Distinct hashes prove that the ids are distinct. Equal hashes mean a duplicate or a collision (probability about 3
    in a million for ten million rows), so `repeat_among` then compares the ids themselves. The string "1" and the
    integer 1 are different ids.
    """

    def __init__(self) -> None:
        self._buckets = [array("q") for _ in range(_BUCKETS)]

    def add(self, row_id: str | int) -> None:
        """Record the id of the next row."""
        digest = hash(row_id)
        self._buckets[digest % _BUCKETS].append(digest)

    def suspects(self) -> set[int]:
        """Return the hashes that occur more than once, up to about 100,000. If there are none, all ids differ."""
        repeated: set[int] = set()
        for bucket in self._buckets:
            if len(set(bucket)) < len(bucket) and len(repeated) < _MAX_SUSPECTS:
                repeated.update(digest for digest, times in Counter(bucket).items() if times > 1)
        return repeated


def repeat_among(ids: Iterable[tuple[int, str | int]], suspects: set[int]) -> Repeat | None:
    """Return the first duplicate among the (row number, id) pairs whose hash is in `suspects`, or None."""
    first_of: dict[str | int, int] = {}
    for number, row_id in ids:
        if hash(row_id) in suspects:
            first = first_of.setdefault(row_id, number)
            if first != number:
                return Repeat(row_id, first, number)
    return None

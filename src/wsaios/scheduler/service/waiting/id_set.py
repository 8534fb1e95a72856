"""Tracks which of many task ids have been seen, with one bit per id and a binary search over the ranges.

An id contains a *slot*: a few bits that tell the processes which generate ids apart. All ids of a range share it.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from typing import Final

from wsaios.kernel.ids import SEQUENCE_BITS, SLOTS, IdRange

_SLOT_MASK: Final = SLOTS - 1


class IdSet:
    """A set of non-overlapping id ranges in which each id can be marked once. `left` counts the unmarked ids."""

    def __init__(self, ranges: Iterable[tuple[int, int]]) -> None:
        """Start with every id unmarked. Each range is (first id, length)."""
        parts: dict[int, list[tuple[IdRange, int]]] = {}
        total = 0
        for first, length in ranges:
            if length:
                parts.setdefault(_slot(first), []).append((IdRange(first, length), total))
                total += length
        # By slot, the sorted ranges, each with the number of rows before it.
        self._parts = {slot: sorted(slot_parts) for slot, slot_parts in parts.items()}
        self._firsts = {slot: [part.first for part, _ in slot_parts] for slot, slot_parts in self._parts.items()}
        self._marks = bytearray((total + 7) // 8)
        self.left = total

    def place_of(self, task_id: int) -> int | None:
        """Return the 0-based row of an id, or None if it is in none of the ranges."""
        slot = _slot(task_id)
        # Within one id slot, ids sort in the same order as their rows.
        index = bisect_right(self._firsts.get(slot, ()), task_id) - 1
        if index < 0:
            return None
        part, rows_before = self._parts[slot][index]
        row = part.place_of(task_id)
        return None if row is None else rows_before + row

    def mark(self, task_id: int) -> bool:
        """Mark an id. Return True if it is in the set and was not marked before."""
        row = self.place_of(task_id)
        if row is None:
            return False
        byte = row >> 3
        bit = 1 << (row & 7)
        if self._marks[byte] & bit:
            return False
        self._marks[byte] |= bit
        self.left -= 1
        return True

    def first_left(self) -> Iterator[int]:
        """Yield the first unmarked id of each range."""
        for slot_parts in self._parts.values():
            for part, rows_before in slot_parts:
                row = self._first_unmarked(rows_before, rows_before + part.length)
                if row is not None:
                    yield part.at(row - rows_before)

    def _first_unmarked(self, row: int, end: int) -> int | None:
        while row < end:
            if not row & 7:
                # At the start of a byte, skip the bytes whose eight rows are all marked.
                whole_bytes = self._marks[row >> 3 : end >> 3]
                row += 8 * (len(whole_bytes) - len(whole_bytes.lstrip(b"\xff")))
                if row >= end:
                    return None
            if not self._marks[row >> 3] & 1 << (row & 7):
                return row
            row += 1
        return None


def _slot(task_id: int) -> int:
    return (task_id >> SEQUENCE_BITS) & _SLOT_MASK

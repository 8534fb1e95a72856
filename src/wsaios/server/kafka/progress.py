"""Which records of one partition are finished, and what to commit for it."""

import re
from collections import deque
from typing import Final

_NOTE: Final = re.compile(r"wsaios1 ([0-9a-f]+)((?: [0-9]{1,18}\+[0-9]{1,18})+)")
_MAX_NOTE_CHARS: Final = 3900
"""By default, a broker refuses a commit with more than 4,096 bytes of metadata."""


class Progress:
    """The committed offset is that of the oldest unfinished record.

    A note in the commit's metadata lists the ranges after it that are finished, so that the next reader can skip them.
    It also has that record's digest, and is ignored if another record is found there, as in a topic that was created
    again. A lost or shortened note only makes outcomes arrive twice.
    """

    def __init__(self, offset: int, note: str = "") -> None:
        self._unfinished: dict[int, str] = {}
        self._start = offset
        self._inherited_digest = ""
        self._inherited: deque[range] = deque()
        if match := _NOTE.fullmatch(note):
            self._inherited_digest = match[1]
            for entry in match[2].split():
                gap, length = map(int, entry.split("+"))
                self._inherited.append(range(offset + gap, offset + gap + length))
                offset += gap + length

    def begin(self, offset: int, digest: str) -> bool:
        """Note that a record was read. Return False if an earlier reader has finished it."""
        if self._inherited_digest:
            if digest != self._inherited_digest:
                self._inherited.clear()
            self._inherited_digest = ""
        while self._inherited and self._inherited[0].stop <= offset:
            self._inherited.popleft()
        if self._inherited and offset in self._inherited[0]:
            return False
        self._unfinished[offset] = digest
        return True

    def finish(self, offset: int) -> None:
        """Note that a record's outcome is safe."""
        del self._unfinished[offset]

    def to_commit(self, position: int) -> tuple[int, str]:
        """Return the offset and the note to commit. `position` is the offset that the consumer reads next."""
        unread = [range(max(done.start, position), done.stop) for done in self._inherited if done.stop > position]
        if not self._unfinished:
            # Until the first record is read, the note that came with its offset still holds.
            is_untouched = self._inherited_digest and position == self._start
            return position, _note(position, self._inherited_digest, unread) if is_untouched else ""
        offsets = list(self._unfinished)
        between = [range(offset + 1, after) for offset, after in zip(offsets, [*offsets[1:], position], strict=True)]
        return offsets[0], _note(offsets[0], self._unfinished[offsets[0]], [*between, *unread])


def _note(offset: int, digest: str, finished: list[range]) -> str:
    """Write each range as its distance from the one before, and its length. Leave out those that do not fit."""
    entries = ""
    for done in filter(None, finished):
        if len(entries) > _MAX_NOTE_CHARS:
            break
        entries += f" {done.start - offset}+{len(done)}"
        offset = done.stop
    return entries and f"wsaios1 {digest}{entries}"

"""A task's live text: named parts that grow or start again, and the pieces that bring a copy of them up to date."""

from collections.abc import Mapping
from typing import Annotated, Final, NamedTuple
from zlib import crc32

import msgspec
from msgspec.structs import replace

from wsaios.kernel.models.answer_text import answer_text

TASK_BYTES: Final = 1 << 20
LEADER_BYTES: Final = 64 << 20
PART_BYTES: Final = 512
"""What each part counts towards those limits, in addition to its text."""
UNKNOWN_TASK: Final = "unknown"
REASONING: Final = "\nreasoning"
"""Follows a step's name in that of the part with its model's reasoning. No other name has a line break."""
_MIN_GAP_S: Final = 0.01
_MAX_GAP_S: Final = 0.1
_GAP_PER_STREAM_S: Final = 0.0004


class TextPiece(msgspec.Struct, frozen=True):
    """A piece of a task's live text.

    Attributes:
        name: The part that it belongs to: the name of a streamed step, or the name passed to `Context.write`.
        text: The text to append to that part.
        restart: Replace the part's text instead of appending to it. It is true for the first piece of every part.
        incomplete: The rest of this part may be missing, because it reached a memory limit, its call failed or was
            cancelled, or it was lost with an earlier leader.
    """

    name: str
    text: str
    restart: bool = False
    incomplete: bool = False


class Position(NamedTuple):
    """How much of a part a reader has. It depends only on the text, so it stays valid when the leader changes."""

    size_bytes: int
    checksum: int
    incomplete: bool


class TextCursor(msgspec.Struct, frozen=True, array_like=True):
    """A reader's position in each part of a task.

    Attributes:
        leader: The scheduler that last sent it stored answers.
        revision: Set only for a reader who follows a turn of a chat. It changes whenever the stored turn may have, and
            the reader then gets a page even without new text. Only such a reader gets the `REASONING` parts.
    """

    task: Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
    positions: dict[str, Position] = {}
    leader: int = 0
    revision: int | None = None


class TextPage(msgspec.Struct, frozen=True, array_like=True):
    """What follows a cursor. The last page has the `state` in which the task ended, or `UNKNOWN_TASK`.

    Attributes:
        written: The calls and notes that a followed turn has written (true) or deleted (false) since the cursor's
            `revision`, by the ends of their keys. None if another of its records may have changed too.
    """

    cursor: TextCursor
    pieces: list[TextPiece] = []
    state: str = ""
    written: dict[str, bool] | None = None


class UnreadText:
    """The pages that a reader has yet to take, as one. A part's pieces are joined, so they never outgrow its text."""

    def __init__(self, cursor: TextCursor) -> None:
        self.cursor = cursor
        self._pieces: dict[str, TextPiece] = {}
        self._state = ""
        self._written: dict[str, bool] | None = {}

    def add(self, page: TextPage) -> None:
        """Add the page that follows `cursor`."""
        self.cursor = page.cursor
        self._state = page.state
        self._written = None if self._written is None or page.written is None else self._written | page.written
        for piece in page.pieces:
            earlier = self._pieces.get(piece.name)
            if earlier is None or piece.restart:
                self._pieces[piece.name] = piece
            else:
                self._pieces[piece.name] = replace(piece, text=earlier.text + piece.text, restart=earlier.restart)

    def take(self) -> TextPage:
        """Return what was added since the last call."""
        page = TextPage(self.cursor, list(self._pieces.values()), self._state, self._written)
        self._pieces.clear()
        self._written = {}
        return page


class _Part(msgspec.Struct):
    data: bytearray
    checksum: int = 0
    incomplete: bool = False

    @property
    def end(self) -> Position:
        return Position(len(self.data), self.checksum, self.incomplete)


class LiveText:
    """The current text of each part, in the order in which the parts began."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._parts: dict[str, _Part] = {}

    def __contains__(self, name: str) -> bool:
        """Return whether a part has begun."""
        return name in self._parts

    @property
    def part_count(self) -> int:
        """The number of parts that have begun."""
        return len(self._parts)

    def add(self, piece: TextPiece, limit_bytes: int = TASK_BYTES) -> None:
        """Apply a piece. A part that would take `size_bytes` past the limit is cut, and stays so until it restarts."""
        if piece.restart:
            self._restart(piece.name, limit_bytes)
        part = self._parts.get(piece.name)
        if part is None or part.incomplete:
            return
        data = piece.text.encode(errors="replace")
        room_bytes = limit_bytes - self.size_bytes
        part.incomplete = piece.incomplete
        if len(data) > room_bytes:
            # Decoding drops a character that the cut has split.
            data = data[: max(room_bytes, 0)].decode(errors="ignore").encode()
            part.incomplete = True
        part.data += data
        part.checksum = crc32(data, part.checksum)
        self.size_bytes += len(data)

    def positions(self) -> dict[str, Position]:
        """Return the positions of a reader who has everything."""
        return {name: part.end for name, part in self._parts.items()}

    def after(self, positions: Mapping[str, Position]) -> list[TextPiece]:
        """Return one piece for each part that differs from what a reader has."""
        pieces = []
        for name, part in self._parts.items():
            position = positions.get(name)
            if position == part.end:
                continue
            if position is not None and crc32(part.data[: position.size_bytes]) == position.checksum:
                text = part.data[position.size_bytes :].decode(errors="replace")
                pieces.append(TextPiece(name, text, incomplete=part.incomplete))
            else:
                pieces.append(TextPiece(name, part.data.decode(), restart=True, incomplete=part.incomplete))
        return pieces

    def _restart(self, name: str, limit_bytes: int) -> None:
        if name in self._parts:
            self.size_bytes -= len(self._parts[name].data)
        elif self.size_bytes + PART_BYTES > limit_bytes and any(part.incomplete for part in self._parts.values()):
            # Readers already know that text is missing, and more empty parts would take memory too.
            return
        else:
            self.size_bytes += PART_BYTES
        self._parts[name] = _Part(bytearray())


def gap_s(stream_count: int) -> float:
    """Return the least time between two reports of text. More streams wait longer, which bounds their cost."""
    return min(max(_MIN_GAP_S, stream_count * _GAP_PER_STREAM_S), _MAX_GAP_S)


def answer_piece(name: str, result: bytes) -> TextPiece:
    """Return a model's stored result as a whole part: the text of its message, or the JSON of a structured answer."""
    return TextPiece(name, answer_text(result), restart=True)

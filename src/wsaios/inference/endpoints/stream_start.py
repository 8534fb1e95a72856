"""Hold back the empty chunks that open a stream, so that it can still fail over.

Claude often reports an overload right after ``message_start``, before any part of the answer.
"""

import asyncio
from collections.abc import Callable
from typing import Final

_OPENING_EVENTS: Final = ("response.created", "response.in_progress")


class StreamStart[Piece]:
    """Passes pieces to `deliver`. Empty ones at the start wait for the answer, but at most for `hold_s` seconds."""

    def __init__(self, deliver: Callable[[Piece], None], hold_s: float) -> None:
        self._deliver = deliver
        self._hold_s = hold_s
        self._has_begun = False
        self._held: list[Piece] = []
        self._timer: asyncio.TimerHandle | None = None

    def has_begun(self) -> bool:
        """Return whether a piece has gone to the caller."""
        return self._has_begun

    def write(self, piece: Piece) -> None:
        """Deliver or hold the next piece."""
        if self._has_begun:
            self._deliver(piece)
            return
        self._held.append(piece)
        if not (self._hold_s and _is_opening(piece)):
            self.flush()
        elif self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(self._hold_s, self.flush)

    def flush(self) -> None:
        """Deliver the pieces that are held."""
        held = self._held
        self.discard()
        for piece in held:
            self._has_begun = True
            self._deliver(piece)

    def discard(self) -> None:
        """Forget the pieces that are held."""
        self._held = []
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


def _is_opening(piece: object) -> bool:
    """Return whether a piece is a chunk or an event that has no part of the answer."""
    match piece:
        case {"choices": [{"delta": dict(delta)} as choice]}:
            return not (choice.get("finish_reason") or any(value for name, value in delta.items() if name != "role"))
        case {"type": kind}:
            return kind in _OPENING_EVENTS
    return False

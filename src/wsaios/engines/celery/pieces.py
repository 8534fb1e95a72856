"""Split a message that a broker would refuse for its size, and join it again. RabbitMQ 4 takes 16 MiB by default."""

import secrets
import struct
from typing import Final

from wsaios.engines.remote.transport import Deliver

PIECE_BYTES: Final = 4 * 2**20
_MARK: Final = b"\xc1wsaios.piece\x00"
_HEAD: Final = struct.Struct(f"!{len(_MARK)}s8sII")
"""The mark, the id of the message, the index of the piece, and the number of pieces."""
_MOST_INCOMPLETE: Final = 64


def split(message: bytes) -> list[bytes]:
    """Return the pieces to send, in order."""
    if len(message) <= PIECE_BYTES:
        return [message]
    key = secrets.token_bytes(8)
    starts = range(0, len(message), PIECE_BYTES)
    return [
        _HEAD.pack(_MARK, key, index, len(starts)) + message[start : start + PIECE_BYTES]
        for index, start in enumerate(starts)
    ]


def joining(deliver: Deliver) -> Deliver:
    """Return a function for one thread that takes pieces, and delivers each message whose pieces all came in order."""
    incomplete: dict[bytes, list[bytes]] = {}

    def receive(piece: bytes) -> None:
        if not piece.startswith(_MARK) or len(piece) < _HEAD.size:
            deliver(piece)
            return
        _, key, index, count = _HEAD.unpack_from(piece)
        # A scheduler that has just connected can get a piece twice: as a recent report, and as a new one.
        if index < len(incomplete.get(key, ())):
            return
        parts = incomplete.pop(key, [])
        if index != len(parts):
            return
        parts.append(piece[_HEAD.size :])
        if len(parts) >= count:
            deliver(b"".join(parts))
            return
        incomplete[key] = parts
        if len(incomplete) > _MOST_INCOMPLETE:
            del incomplete[next(iter(incomplete))]

    return receive

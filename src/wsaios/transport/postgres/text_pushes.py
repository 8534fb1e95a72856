"""The NOTIFY payloads in which the leader pushes live text to one client.

Every user of a database may listen and send on any channel, and monitoring tools show the channels' names. The payloads
are therefore encrypted and signed with a key that only the client's requests contain.
"""

import hmac
from base64 import b64decode, b64encode
from hashlib import sha256, shake_256
from typing import Final

import msgspec

from wsaios.kernel.tasks.live_text import TextPage

_TAG_BYTES: Final = 16
_DATA_BYTES: Final = 5800
"""With its header and its tag, and in base64, this much stays below NOTIFY's limit of 8,000 bytes."""

PAGES: Final = msgspec.msgpack.Decoder(dict[int, TextPage])
"""Decodes a push: the pages by the index of their cursor in the request, each with only the positions that changed."""


class Fragment(msgspec.Struct, frozen=True, array_like=True):
    """A payload's share of a push.

    Attributes:
        request: The number that the client gave its request.
        sender: Differs each time that a leader takes up the request, which a client may have to send again.
        index: Counts the sender's fragments from 0.
        is_last: It completes a push.
    """

    request: int
    sender: int
    index: int
    is_last: bool
    data: bytes


_FRAGMENT: Final = msgspec.msgpack.Decoder(Fragment)


def split(push: bytes) -> list[bytes]:
    """Cut an encoded push into the data of its fragments."""
    return [push[start : start + _DATA_BYTES] for start in range(0, len(push), _DATA_BYTES)]


class Channel:
    """A client's channel. Each payload is an HMAC of a fragment, and the fragment encrypted with that as its IV."""

    def __init__(self, key: bytes) -> None:
        self.key = key
        self.name = "wsaios_text_" + sha256(key).hexdigest()[:32]
        self._signing_key = hmac.digest(key, b"sign", "sha256")
        self._encryption_key = hmac.digest(key, b"encrypt", "sha256")

    def encode(self, fragment: Fragment) -> str:
        """Return the payload for a fragment."""
        data = msgspec.msgpack.encode(fragment)
        tag = self._tag_of(data)
        return b64encode(tag + self._xor_with_key_stream(data, tag)).decode()

    def decode(self, payload: str) -> Fragment | None:
        """Return the fragment in a payload, or None if the payload wasn't made with this key."""
        try:
            received = b64decode(payload)
        except ValueError:
            return None
        tag = received[:_TAG_BYTES]
        data = self._xor_with_key_stream(received[_TAG_BYTES:], tag)
        return _FRAGMENT.decode(data) if hmac.compare_digest(tag, self._tag_of(data)) else None

    def _tag_of(self, data: bytes) -> bytes:
        return hmac.digest(self._signing_key, data, "sha256")[:_TAG_BYTES]

    def _xor_with_key_stream(self, data: bytes, tag: bytes) -> bytes:
        key_stream = shake_256(self._encryption_key + tag).digest(len(data))
        return (int.from_bytes(data) ^ int.from_bytes(key_stream)).to_bytes(len(data))

"""The NOTIFY payloads in which the leader pushes live text to one client.

Every user of a database may listen and send on any channel, and monitoring tools show the channels' names. The payloads
are therefore encrypted and authenticated with a key that only the client's requests contain.
"""

from base64 import b64decode, b64encode
from hashlib import sha256
from typing import Final

import msgspec

from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.tasks.live_text import TextPage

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
    """A client's channel, whose payloads are fragments encrypted with AES-SIV.

    Raises:
        MissingExtra: cryptography is not installed.
    """

    def __init__(self, key: bytes) -> None:
        # Imported here, so that programs without live text don't wait for it.
        try:
            from cryptography.exceptions import InvalidTag  # noqa: PLC0415
            from cryptography.hazmat.primitives.ciphers.aead import AESSIV  # noqa: PLC0415
        except ModuleNotFoundError as error:
            raise MissingExtra("cryptography, which live text needs on PostgreSQL,", "postgres") from error
        self.key = key
        self.name = "wsaios_text_" + sha256(key).hexdigest()[:32]
        self._cipher = AESSIV(key)
        self._invalid_tag = InvalidTag

    def encode(self, fragment: Fragment) -> str:
        """Return the payload for a fragment."""
        return b64encode(self._cipher.encrypt(msgspec.msgpack.encode(fragment), None)).decode()

    def decode(self, payload: str) -> Fragment | None:
        """Return the fragment in a payload, or None if the payload wasn't made with this key."""
        try:
            data = self._cipher.decrypt(b64decode(payload), None)
        except ValueError, self._invalid_tag:
            return None
        return _FRAGMENT.decode(data)

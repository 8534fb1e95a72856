"""Only the holder of a channel's key can read or make its payloads."""

import sys
from base64 import b64decode, b64encode

import pytest

from wsaios.kernel.errors import MissingExtra
from wsaios.transport.postgres.text_pushes import Channel, Fragment, split

CHANNEL = Channel(b"1" * 32)
FRAGMENT = Fragment(1, 2, 3, is_last=True, data=b"a private answer")


def test_a_payload_shows_its_text_only_with_the_key():
    payload = CHANNEL.encode(FRAGMENT)
    assert b"private" not in b64decode(payload)
    assert CHANNEL.decode(payload) == FRAGMENT
    assert Channel(b"2" * 32).decode(payload) is None


def test_a_changed_payload_is_ignored():
    data = b64decode(CHANNEL.encode(FRAGMENT))
    for place, byte in enumerate(data):
        assert CHANNEL.decode(b64encode(data[:place] + bytes([byte ^ 1]) + data[place + 1 :]).decode()) is None
    assert [CHANNEL.decode(payload) for payload in ("", "a", "茶")] == [None] * 3


def test_the_largest_fragment_fits_a_notification():
    push = bytes(range(256)) * 100
    shares = split(push)
    assert b"".join(shares) == push
    assert len(CHANNEL.encode(Fragment(1 << 62, 1 << 62, 1 << 62, is_last=False, data=shares[0]))) < 8000


def test_without_cryptography_the_error_names_the_extra(monkeypatch):
    monkeypatch.setitem(sys.modules, "cryptography.exceptions", None)
    with pytest.raises(MissingExtra, match=r"\[postgres\]"):
        Channel(b"1" * 32)

"""Finds a key that one JSON object has twice, of which decoders keep the last value only."""

import json
from typing import Any, Final

import msgspec

_encode: Final = msgspec.json.Encoder().encode
KEY_ENDS: Final = b'":'
"""Where these are as many as a row has keys, none was lost."""


def repeated_key(data: bytes, values: dict[str, Any]) -> str | None:
    """A key that stands twice in an object of `data`, at any depth; `values` is what that was decoded to.

    It looks closely only where counting says that something may be lost, for that takes many times as long as decoding.
    The count may miss one in a row that has spaces before its colons.
    """
    if data.count(KEY_ENDS) == _encode(values).count(KEY_ENDS):
        return None
    found: list[str] = []

    def look(pairs: list[tuple[str, object]]) -> None:
        seen = set[str]()
        for key, _ in pairs:
            if key in seen:
                found.append(key)
            seen.add(key)

    json.loads(data, object_pairs_hook=look, parse_int=str, parse_float=str)
    return found[0] if found else None

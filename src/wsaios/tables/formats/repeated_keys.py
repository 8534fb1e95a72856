"""Find duplicate keys in a JSON object. Decoders silently keep only the last value of such a key."""

import json
from typing import Any, Final

import msgspec

_encode: Final = msgspec.json.Encoder().encode
KEY_ENDS: Final = b'":'
"""Marks the end of a key. If a row has as many of these as it has decoded keys, no key was lost."""


def repeated_key(data: bytes, values: dict[str, Any]) -> str | None:
    """Return a key that appears twice in one object of `data`, at any depth, or None.

    `values` is the decoded `data`. The exact search is many times slower than decoding, so it runs only if counting the
    keys suggests that one was lost. The count can miss a duplicate in a row that has spaces before its colons.
    """
    if data.count(KEY_ENDS) == _encode(values).count(KEY_ENDS):
        return None
    repeated: list[str] = []

    def collect(pairs: list[tuple[str, object]]) -> None:
        seen = set[str]()
        for key, _ in pairs:
            if key in seen:
                repeated.append(key)
            seen.add(key)

    json.loads(data, object_pairs_hook=collect, parse_int=str, parse_float=str)
    return repeated[0] if repeated else None

"""Sort the sets in the JSON form of a value. Their order differs between processes, so a hash must not depend on it."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.records import ROOT, field_names, field_value

canonical_json: Final = msgspec.json.Encoder(order="sorted").encode


def with_sorted_sets(plain: object, source: object) -> object:
    """Return a JSON value with its sets sorted. `source`, the value that it was written from, tells them from lists."""
    if not isinstance(plain, dict | list):
        return plain
    if ROOT in _field_names(source):
        source = _field(source, ROOT)
    if isinstance(plain, dict):
        if isinstance(source, Mapping) and len(source) == len(plain) and source.keys() != plain.keys():
            # JSON has turned the keys into text.
            source = dict(zip(plain, source.values(), strict=True))
        return {key: with_sorted_sets(item, _field(source, key)) for key, item in plain.items()}
    if not isinstance(source, list | tuple | set | frozenset) or len(source) != len(plain):
        return plain
    items = list(map(with_sorted_sets, plain, source, strict=True))
    return sorted(items, key=canonical_json) if isinstance(source, set | frozenset) else items


def _field(source: object, key: str) -> object:
    """Return the part of a dict or a record that is written under this key, or None if that is unknown."""
    if isinstance(source, Mapping):
        return source.get(key)
    return field_value(source, _field_names(source).get(key, key))


def _field_names(source: Any) -> dict[str, str]:
    with suppress(Exception):  # the value's class is user code
        return field_names(source.__class__) or {}
    return {}

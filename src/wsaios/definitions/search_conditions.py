"""The values that a search looks for in a task's arguments or a run's input.

Conditions travel as a JSON object that lists the acceptable values for each name, such as ``{"id": ["42", 42]}``.
A dotted name, such as ``email.ticket``, reaches into objects.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import MAX_PAYLOAD_BYTES, Failure

_WRITER: Final = JsonWriter(MAX_PAYLOAD_BYTES, "search for a shorter value")
decode_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
"""Splits a JSON object into its fields without decoding their values, which may be large."""


class AnyOf(NamedTuple):
    """Matches any one of these values."""

    values: list[object]


def parse_conditions(field: str, pairs: Iterable[str]) -> dict[str, AnyOf]:
    """Parse ``NAME=VALUE`` texts. A value matches as a string and, if it is valid JSON, as that JSON value too.

    Spaces around the name don't count, and the value matches both with and without those around it.

    Raises:
        InvalidInput: a text has another form, or a name is repeated.
    """
    conditions = {}
    for pair in pairs:
        name, separator, text = pair.partition("=")
        name = name.strip()
        if not name or not separator:
            raise InvalidInput(field, f"must be NAME=VALUE, such as order=A1207, not {pair!r:.80}")
        if name in conditions:
            raise InvalidInput(field, f"{name!r:.80} appears twice; search for one value at a time")
        values: list[object] = list(dict.fromkeys((text, text.strip())))
        with suppress(ValueError, msgspec.DecodeError, RecursionError):
            values.append(msgspec.json.decode(text))
        conditions[name] = AnyOf(values)
    return conditions


def encode_conditions(field: str, wanted: object) -> bytes:
    """Encode a mapping of names to values the way arguments are encoded, so that a UUID or a date matches too.

    Raises:
        InvalidInput: `wanted` is not such a mapping, or a value can't be an argument.
    """
    if not isinstance(wanted, Mapping) or not all(isinstance(name, str) for name in wanted):
        raise InvalidInput(field, f"must be a mapping of names to values, not {wanted!r:.80}")
    choices = {name: value.values if isinstance(value, AnyOf) else [value] for name, value in wanted.items()}
    encoded = _WRITER.write(choices, field)
    if isinstance(encoded, Failure):
        raise InvalidInput(field, encoded.message)
    return encoded


class Conditions:
    """Checks stored values against the result of `encode_conditions`."""

    def __init__(self, encoded: bytes) -> None:
        self.size_bytes = len(encoded)
        try:
            self._choices = msgspec.json.decode(encoded, type=dict[str, list[Any]])
        except (ValueError, msgspec.DecodeError, RecursionError) as error:
            raise InvalidInput("conditions", str(error)) from None

    def match(self, fields: Mapping[str, msgspec.Raw]) -> bool:
        """Return whether every name has one of its acceptable values in `fields`."""
        return all(
            any(_is_among(value, choices) for value in _values_named(name, fields))
            for name, choices in self._choices.items()
        )

    def reaches_into(self, field: str) -> bool:
        """Return whether a dotted name refers to something inside this field."""
        return any(name.startswith(f"{field}.") for name in self._choices)


def _values_named(name: str, fields: Mapping[str, msgspec.Raw]) -> Iterator[object]:
    """Yield each value that a name can refer to. Its dots lead into objects, unless a key has that exact name."""
    unvisited = [(name, fields)]
    while unvisited:
        path, members = unvisited.pop()
        if path in members:
            yield msgspec.json.decode(members[path])
            continue
        if "." not in path:
            continue
        for key, member in members.items():
            if path.startswith(f"{key}."):
                with suppress(msgspec.ValidationError):  # it is not an object
                    unvisited.append((path.removeprefix(f"{key}."), decode_fields(member)))


def _is_among(value: object, choices: list[Any]) -> bool:
    return value in choices and any(_is_equal(value, choice) for choice in choices)


def _is_equal(left: object, right: object) -> bool:
    """Compare JSON values. Unlike with ``==``, true is not 1."""
    if isinstance(left, dict) and isinstance(right, dict):
        return left.keys() == right.keys() and all(_is_equal(left[key], right[key]) for key in left)
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(map(_is_equal, left, right, strict=True))
    return left == right and isinstance(left, bool) == isinstance(right, bool)

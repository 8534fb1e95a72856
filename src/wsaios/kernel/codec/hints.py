"""Describe what the JSON form of a task's arguments lacks: the class of each record, its unset fields, and secrets.

Hints are stored and sent beside the arguments. They hold no values, and are no part of any digest.
"""

import marshal
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.codec.library_values import is_secret
from wsaios.kernel.codec.records import SCALARS, field_names, field_value, fields_set, fields_with_own_form
from wsaios.kernel.stored_modules import stored_module

_VALUE: Final = "value"


class Hint(NamedTuple):
    """What is known about one value. Fields are named by their keys in JSON.

    Attributes:
        module, name: The class of a record; empty for any other value.
        fields: The hints for a record's fields, or for the arguments of a task.
        items: The hints for the items of a list, a tuple or a dict, in order.
    """

    module: str
    name: str
    unset: tuple[str, ...]
    fields: dict[str, Hint]
    items: list[Hint]


NO_HINT: Final = Hint("", "", (), {}, [])


class _Entry(msgspec.Struct, frozen=True, array_like=True):
    """A `Hint` in a table. It refers to earlier entries by number, so that equal hints are stored once.

    The entries count from 1, and 0 stands for `NO_HINT`. The last entry is that of the arguments.
    """

    module: str = ""
    name: str = ""
    unset: tuple[str, ...] = ()
    fields: tuple[tuple[str, int], ...] = ()
    items: tuple[int, ...] = ()
    is_secret: bool = False


_decode_table: Final = msgspec.msgpack.Decoder(list[_Entry]).decode


def encode_hints(arguments: Mapping[str, object] | None) -> bytes:
    """Return the hints for arguments that can be written as JSON. They are empty if no argument holds a record."""
    if not arguments or is_built_in(arguments):
        return b""
    table: dict[_Entry, int] = {}
    try:
        fields = _add_fields(arguments, table)
    except RecursionError:  # a field that a model's serializer leaves out may refer back to its model
        return b""
    return msgspec.msgpack.encode([*table, _Entry(fields=fields)]) if fields else b""


def encode_value_hints(value: object) -> bytes:
    """Return the hints for a single value, such as a step's result or an event's data."""
    return encode_hints({_VALUE: value})


def decode_value_hints(data: bytes) -> Hint:
    """Return the hint for a single value."""
    return decode_hints(data).fields.get(_VALUE, NO_HINT) if data else NO_HINT


def decode_hints(data: bytes) -> Hint:
    """Return the hint for a task's arguments. Hints that are malformed count as none."""
    hints = [NO_HINT]
    try:
        for entry in _decode_table(data):
            fields = {key: hints[number] for key, number in entry.fields}
            items = [hints[number] for number in entry.items]
            hints.append(Hint(entry.module, entry.name, entry.unset, fields, items))
    except ValueError, IndexError:
        return NO_HINT
    return hints[-1]


def has_secret(data: bytes) -> bool:
    """Return whether the arguments with these hints held a secret, which pydantic masks in JSON."""
    try:
        return any(entry.is_secret for entry in _decode_table(data))
    except ValueError:
        return False


def is_built_in(value: Any) -> bool:
    """Return whether a value consists only of built-in types."""
    # Every submission passes here. `marshal` refuses instances of classes, and is much faster than a search in Python.
    try:
        marshal.dumps(value)
    except ValueError:
        return False
    return True


def _add_fields(values: Mapping[str, object], table: dict[_Entry, int]) -> tuple[tuple[str, int], ...]:
    return tuple((str.__str__(key), number) for key, value in values.items() if (number := _add(value, table)))


def _add(value: Any, table: dict[_Entry, int]) -> int:
    """Add the entries for a value to the table, and return the number of its own."""
    kind: Any = type(value)
    if kind in SCALARS:
        return 0
    if isinstance(value, dict | list | tuple):
        if is_built_in(value):
            return 0
        items = tuple(_add(item, table) for item in (value.values() if isinstance(value, dict) else value))
        return table.setdefault(_Entry(items=items), len(table) + 1) if any(items) else 0
    names = field_names(kind)
    if names is None:
        is_masked = any(map(is_secret, value)) if isinstance(value, set | frozenset) else is_secret(value)
        return table.setdefault(_Entry(is_secret=True), len(table) + 1) if is_masked else 0
    given = fields_set(value)
    unset = () if given is None else tuple(key for key, name in names.items() if name not in given)
    # A serializer may reorder or replace what a field holds, so that its hints would describe other values.
    skipped = fields_with_own_form(kind)
    fields = _add_fields({key: field_value(value, name) for key, name in names.items() if name not in skipped}, table)
    return table.setdefault(_Entry(stored_module(kind.__module__), kind.__qualname__, unset, fields), len(table) + 1)

"""Give a column the type that the schema declares, so that it is the same whichever rows a table has.

A time with a date stays ISO 8601 text, so that it keeps its zone. A vector's integers stay integers if float32 can't
hold them.
"""

import struct
from collections.abc import Mapping, Sequence
from datetime import date
from typing import Any, Final

from wsaios.kernel.codec.vectors import Digits, Vector
from wsaios.kernel.value_type import ANY, JSON, ValueType
from wsaios.tables.output.table import is_message, json_text

_INT64: Final = range(-(2**63), 2**63)


class Misfit(ValueError):
    """A value is not of its column's type. It may be too large for it, or come from a row with another schema."""


def declared_types(answer: ValueType | None, result: str, fields: Mapping[str, str]) -> dict[str, ValueType]:
    """Return the types of the column `result` and of those in `fields`, which has the key of the answer for each.

    A column is left out if the schema does not say what it holds.
    """
    if answer is None:
        return {}
    types = {column: answer.fields.get(key, ANY) for column, key in fields.items()}
    if ANY not in answer.fields.values():
        types[result] = answer
    return {column: storable_type(value_type) for column, value_type in types.items() if value_type != ANY}


def storable_type(declared: ValueType) -> ValueType:
    """Return a type in which JSON text takes the place of every part that has no fixed shape."""
    if declared.kind == "array":
        return ValueType("array", items=storable_type(declared.items or ANY), is_labels=declared.is_labels)
    if declared.kind == "object" and declared.fields:
        return ValueType("object", {name: storable_type(field_type) for name, field_type in declared.fields.items()})
    if declared.kind == "null":
        return ValueType("string")
    return JSON if declared.kind in {"object", "map", ANY.kind} else declared


def converted(values: Sequence[Any], kind: ValueType, left_out: set[str]) -> list[Any]:
    """Return JSON values as those of a type from `declared_types`. Keys that it does not name are added to `left_out`.

    Raises:
        Misfit: a value cannot be converted without changing it. Only the floats of a vector are rounded, to float32.
    """
    if kind.kind == "object" and any(map(is_message, values)):
        raise Misfit
    return [_converted(value, kind, left_out) for value in values]


def _converted(value: Any, kind: ValueType, left_out: set[str]) -> Any:  # noqa: PLR0911  # one for each kind
    match kind.kind, value:
        case (_, None) | ("string", str()) | ("boolean", bool()) | ("number", float()):
            return value
        case "json", _:
            return json_text(value)
        case "integer", int() | float() if type(value) is not bool and int(value) == value and int(value) in _INT64:
            return int(value)
        case "number", int() if type(value) is not bool and value in _INT64 and float(value) == value:
            return float(value)
        case "date", str():
            return _date(value)
        case "vector", Vector():
            return value
        case "vector", [_, *_] if set(map(type, value)) <= {int, float}:
            return _vector(value)
        case "array", list():
            return [_converted(element, kind.items or JSON, left_out) for element in value]
        case "object", dict():
            left_out |= value.keys() - kind.fields.keys()
            return {name: _converted(value.get(name), field_type, left_out) for name, field_type in kind.fields.items()}
    raise Misfit


def _vector(numbers: Sequence[float]) -> Vector:
    try:
        vector = Vector(struct.pack(f"<{len(numbers)}f", *numbers), Digits.ALL)
    except OverflowError, struct.error:
        raise Misfit from None
    # Integers may be hashes or packed bits, which rounding would destroy.
    if any(type(number) is int and number != kept for number, kept in zip(numbers, vector.tolist(), strict=True)):
        raise Misfit
    return vector


def _date(text: str) -> date:
    try:
        return date.fromisoformat(text)
    except ValueError:
        raise Misfit from None

"""What a JSON Schema says about the types of its values, as far as columns and the check of keys need it."""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from msgspec.structs import replace

from wsaios.definitions.labels import is_multi_label
from wsaios.definitions.schema_cost import pointed_at
from wsaios.kernel.value_type import ANY, JSON, FieldPath, ValueType

_MAX_DEPTH: Final = 12
_MAX_STEPS: Final = 5000
_KINDS: Final = {str: "string", bool: "boolean", int: "integer", float: "number", type(None): "null"}
_NULL: Final = ValueType("null")
_FREE_KEYS: Final = ("patternProperties", "propertyNames", "dependentSchemas", "if")


def type_of(schema: object, *, from_fields: bool = False) -> ValueType:
    """Return the type that holds every value which fits the schema. Null fits every type.

    `from_fields` says that the schema was made from the option `fields`.
    """
    if is_multi_label(schema):
        return ValueType("array", items=ValueType("string"), is_labels=True)
    answer = _Reader(schema).read(schema, ())
    if not from_fields:
        return answer
    return replace(answer, fields={name: replace(field, from_fields=True) for name, field in answer.fields.items()})


def label_lists(schema: object) -> list[FieldPath]:
    """Return the paths of the lists whose items are labels, or must be unique."""
    answer = type_of(schema)
    if answer.is_labels:
        return [()]
    paths = []
    for path, _ in [((), answer), *answer.nested()]:
        parts = _with_subschemas([schema], schema)
        for name in path:
            parts = _with_subschemas([part.get("properties", {}).get(name) for part in parts], schema)
        items = _with_subschemas([part.get("items") for part in parts], schema)
        if any(part.get("uniqueItems") for part in parts) or any("enum" in item for item in items):
            paths.append(path)
    return paths


def _with_subschemas(parts: Sequence[object], root: object) -> list[dict[str, Any]]:
    """Return these parts of a schema, and all that they refer to or combine."""
    by_identity: dict[int, dict[str, Any]] = {}
    pending = list(parts)
    while pending:
        part = pending.pop()
        if isinstance(part, dict) and id(part) not in by_identity:
            by_identity[id(part)] = part
            pending += [*part.get("allOf", ()), *part.get("anyOf", ()), *part.get("oneOf", ())]
            if isinstance(reference := part.get("$ref"), str):
                pending.append(pointed_at(root, reference))
    return list(by_identity.values())


class _Reader:
    """Reads the parts of one schema. Those that are recursive, too deep or too many are of the type `JSON`."""

    def __init__(self, root: object) -> None:
        self._root = root
        self._steps = 0

    def read(self, part: Any, inside: tuple[int, ...]) -> ValueType:
        if not isinstance(part, dict):
            return ANY
        self._steps += 1
        if id(part) in inside or len(inside) > 2 * _MAX_DEPTH or self._steps > _MAX_STEPS:
            return JSON
        inside = (*inside, id(part))
        required = [self.read(subschema, inside) for subschema in part.get("allOf", ())]
        if isinstance(reference := part.get("$ref"), str):
            required.append(self.read(pointed_at(self._root, reference), inside))
        required += [
            _either([self.read(subschema, inside) for subschema in part.get(name, ())]) for name in ("anyOf", "oneOf")
        ]
        return _both([_either(list(self._own(part, inside))), *required])

    def _own(self, part: dict[str, Any], inside: tuple[int, ...]) -> Iterator[ValueType]:
        """Yield a type for each one that the part itself allows."""
        values = [part["const"]] if "const" in part else part.get("enum", ())
        kinds = part.get("type") or _implied_kind(part)
        if kinds is None:
            yield from (ValueType(_KINDS.get(type(value), JSON.kind)) for value in values)
        for kind in [kinds] if isinstance(kinds, str) else kinds or ():
            if kind == "object":
                yield self._object(part, inside)
            elif kind == "array":
                is_tuple = "prefixItems" in part or isinstance(part.get("items"), list)
                yield JSON if is_tuple else ValueType(kind, items=self.read(part.get("items"), inside))
            elif kind == "string" and part.get("format") == "date":
                yield ValueType("date")
            else:
                yield ValueType(kind, is_decimal=kind == "string" and part.get("format") == "decimal")

    def _object(self, part: dict[str, Any], inside: tuple[int, ...]) -> ValueType:
        fields = {name: self.read(subschema, inside) for name, subschema in part.get("properties", {}).items()}
        if fields:
            fields |= {name: ANY for name in part.get("required", ()) if name not in fields}
        others = part.get("additionalProperties", part.get("unevaluatedProperties", False))
        is_map = isinstance(others, dict) or any(keyword in part for keyword in _FREE_KEYS)
        if is_map or others:
            return ValueType("map", fields, self.read(others, inside) if is_map else None)
        return ValueType("object", fields)


def _implied_kind(part: dict[str, Any]) -> str | None:
    """Return the type that the keywords of a part without ``type`` are meant for."""
    if "properties" in part:
        return "object"
    return "array" if "items" in part else None


def _either(types: Sequence[ValueType]) -> ValueType:  # noqa: PLR0911  # one for each combination
    """Return the type of a value that has any one of these types."""
    present = [option for option in types if option != _NULL]
    kinds = {option.kind for option in present}
    if not types or ANY.kind in kinds:
        return ANY
    if all(option == present[0] for option in present):
        return present[0] if present else _NULL
    if kinds == {"object"} and all(option.fields for option in present):
        names = dict.fromkeys(name for option in present for name in option.fields)
        return ValueType("object", {name: _either(_fields_named(name, present)) for name in names})
    if kinds == {"array"}:
        return ValueType("array", items=_either([option.items or ANY for option in present]))
    if kinds == {"integer", "number"}:
        return ValueType("number")
    if kinds <= {"date", "string"}:
        return ValueType("string")
    # pydantic describes a `Decimal` as a number or a string.
    return replace(JSON, is_decimal=True) if kinds == {"number", "string"} else JSON


def _both(types: Sequence[ValueType]) -> ValueType:
    """Return the type of a value that has all of these types."""
    known = [required for required in types if required != ANY]
    if len(known) <= 1 or any(required.kind not in {"object", "map"} for required in known):
        return next((required for required in known if required.kind != JSON.kind), known[0] if known else ANY)
    names = dict.fromkeys(name for required in known for name in required.fields)
    widest = next((required for required in known if required.kind == "map"), known[0])
    return ValueType(widest.kind, {name: _both(_fields_named(name, known)) for name in names}, widest.items)


def _fields_named(name: str, types: Sequence[ValueType]) -> list[ValueType]:
    return [object_type.fields[name] for object_type in types if name in object_type.fields]


def foreign_object(value: object, expected: ValueType | None) -> ValueType | None:
    """Return the type of the first object in a value that has keys, but none of the fields that its type names."""
    if expected is None:
        return None
    parts: list[tuple[object, ValueType | None]] = []
    if isinstance(value, list):
        parts = [(element, expected.items) for element in value]
    elif isinstance(value, dict):
        if value and expected.fields and expected.items is None and value.keys().isdisjoint(expected.fields):
            return expected
        parts = [(member, expected.fields.get(name, expected.items)) for name, member in value.items()]
    foreign_types = (foreign_object(part, kind) for part, kind in parts if isinstance(part, list | dict))
    return next((foreign for foreign in foreign_types if foreign is not None), None)

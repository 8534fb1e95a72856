"""Check an approver's value against the JSON Schema of its parameter, before the answer is stored.

The scheduler has neither the tool's classes nor a validator library, so this reads the keywords that annotations give.
It leaves out a ``pattern`` that could stall the scheduler. The tool's own conversion has the last word.
"""

import operator
import re
from collections.abc import Iterator, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Context, Decimal
from typing import Annotated, Any, Final

import msgspec

type Schema = Mapping[str, Any]
type Subschema = Schema | bool

_MAX_EXACT_FLOAT: Final = 2**53
_EXACT: Final = Context(prec=1000, traps=[])
_MAX_MATCHED_CHARS: Final = 256
_REPEATED_GROUP: Final = re.compile(r"\)[*+{]")
"""With one of these, a pattern may take exponential time."""
_TYPES: Final[dict[str, tuple[set[type], str]]] = {
    "null": ({type(None)}, "null"),
    "boolean": ({bool}, "true or false"),
    "integer": ({int}, "a whole number"),
    "number": ({int, float}, "a number"),
    "string": ({str}, "text"),
    "array": ({list}, "a list"),
    "object": ({dict}, "an object"),
}
_UUID: Final = Annotated[str, msgspec.Meta(pattern=r"(?i)\A[0-9a-f]{8}(-?)(?:[0-9a-f]{4}\1){3}[0-9a-f]{12}\Z")]
_FORMATS: Final[dict[str, tuple[Any, str]]] = {
    "date": (date, "2026-03-05"),
    "date-time": (datetime, "2026-03-05T09:30:00Z"),
    "time": (time, "09:30:00"),
    "duration": (timedelta, "PT90S"),
    "uuid": (_UUID, "123e4567-e89b-12d3-a456-426614174000"),
}
_BOUNDS: Final = {
    "minimum": (operator.ge, "must be at least {}"),
    "maximum": (operator.le, "must be at most {}"),
    "exclusiveMinimum": (operator.gt, "must be more than {}"),
    "exclusiveMaximum": (operator.lt, "must be less than {}"),
    "multipleOf": (lambda number, factor: not _EXACT.remainder(number, factor), "must be a multiple of {}"),
}
_LENGTHS: Final[dict[type, tuple[str, str]]] = {
    str: ("minLength", "maxLength"),
    list: ("minItems", "maxItems"),
    dict: ("minProperties", "maxProperties"),
}


def with_whole_numbers(value: Any) -> Any:
    """Return a JSON value with each number such as 40.0 as an integer. JSON Schema doesn't tell the two apart."""
    if isinstance(value, list):
        return [with_whole_numbers(item) for item in value]
    if isinstance(value, dict):
        return {key: with_whole_numbers(item) for key, item in value.items()}
    is_whole = isinstance(value, float) and value.is_integer() and abs(value) < _MAX_EXACT_FLOAT
    return int(value) if is_whole else value


def fault_in_value(value: Any, schema: Schema) -> str:
    """Say why a JSON value does not fit a schema, or return an empty string."""
    return next(_faults(with_whole_numbers(value), schema, schema.get("$defs", {})), "")


def _faults(value: Any, schema: Subschema, definitions: Schema) -> Iterator[str]:
    if isinstance(schema, bool):
        if not schema:
            yield "is not allowed"
        return
    if "$ref" in schema:
        yield from _faults(value, definitions.get(schema["$ref"].rpartition("/")[2], {}), definitions)
    alternatives = schema.get("anyOf") or schema.get("oneOf", ())
    faults = [next(_faults(value, option, definitions), "") for option in alternatives]
    if faults and all(faults):
        yield faults[0]
    yield from _faults_in_kind(value, schema)
    yield from _faults_in_size(value, schema)
    if isinstance(value, str) and _breaks_pattern(value, schema.get("pattern", "")):
        yield f"must match the pattern {schema['pattern']:.200}"
    for name in schema.get("required", ()) if isinstance(value, dict) else ():
        if name not in value:
            yield f"lacks the field {name!r}"
    for place, part, part_schema in _parts(value, schema):
        yield from (f"{place!r:.80}: {fault}" for fault in _faults(part, part_schema, definitions))


def _faults_in_kind(value: Any, schema: Schema) -> Iterator[str]:
    named = schema.get("type", ())
    types = [_TYPES[name] for name in ([named] if isinstance(named, str) else named)]
    choices = [schema["const"]] if "const" in schema else schema.get("enum")
    if schema.get("format") == "decimal":
        if not (_converts(value, Decimal) and Decimal(value).is_finite()):
            yield "must be a number"
        else:
            yield from _faults_in_number(value, schema)
    elif choices is not None and not _is_among(value, choices):
        yield f"must be one of {', '.join(map(repr, choices)):.200}"
    elif types and not any(type(value) in classes for classes, _ in types):
        yield f"must be {types[0][1]}"
    elif isinstance(value, str) and schema.get("format") in _FORMATS:
        kind, example = _FORMATS[schema["format"]]
        if not _converts(value, kind):
            yield f"must be written like {example}"


def _faults_in_size(value: Any, schema: Schema) -> Iterator[str]:
    if type(value) in {int, float}:
        yield from _faults_in_number(value, schema)
    elif type(value) in _LENGTHS:
        least, most = _LENGTHS[type(value)]
        if len(value) < schema.get(least, 0):
            yield f"must have a length of at least {schema[least]}"
        if len(value) > schema.get(most, len(value)):
            yield f"must have a length of at most {schema[most]}"


def _faults_in_number(value: float | str, schema: Schema) -> Iterator[str]:
    for keyword, (holds, fault) in _BOUNDS.items():
        if type(schema.get(keyword)) in {int, float} and not holds(Decimal(str(value)), Decimal(str(schema[keyword]))):
            yield fault.format(schema[keyword])


def _breaks_pattern(text: str, pattern: str) -> bool:
    if len(text) > _MAX_MATCHED_CHARS or _REPEATED_GROUP.search(pattern):
        return False
    try:
        return re.search(pattern, text) is None
    except re.error:  # Pydantic's patterns may be in another dialect
        return False


def _parts(value: Any, schema: Schema) -> Iterator[tuple[int | str, Any, Subschema]]:
    """Yield the position or name of each part of a list or an object, with its value and its schema."""
    if isinstance(value, list):
        first = schema.get("prefixItems", ())
        for index, item in enumerate(value):
            yield index, item, first[index] if index < len(first) else schema.get("items", True)
    elif isinstance(value, dict):
        for name, item in value.items():
            yield name, item, schema.get("properties", {}).get(name, schema.get("additionalProperties", True))


def _is_among(value: Any, choices: list[Any]) -> bool:
    # In Python, True equals 1.
    return any(type(choice) is type(value) and choice == value for choice in with_whole_numbers(choices))


def _converts(value: Any, kind: Any) -> bool:
    try:
        msgspec.convert(value, kind)
    except msgspec.ValidationError:
        return False
    return True

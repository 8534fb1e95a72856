"""Read the fields of a Responses request, with errors that name the field."""

from typing import Any, Final

from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import InvalidInput

_KINDS: Final[dict[type, str]] = {
    str: "a string",
    bool: "a boolean",
    int: "an integer",
    list: "a list",
    dict: "an object",
}


def required[T](field: str, value: object, kind: type[T]) -> T:
    """Return `value`, or raise `InvalidInput` unless it has this type."""
    if value is None:
        raise InvalidInput(field, "is missing", code="missing_required_parameter")
    if not isinstance(value, kind):
        raise InvalidInput(field, f"must be {_KINDS[kind]}, not {json_type_name(value)}")
    return value


def optional[T](field: str, value: object, kind: type[T]) -> T:
    """Return `value` as `required` does, or the type's empty value in place of null."""
    return kind() if value is None else required(field, value, kind)


def objects(field: str, value: object) -> list[tuple[str, dict[str, Any]]]:
    """Return the path and the value of each object in an optional list."""
    paths = ((f"{field}[{at}]", member) for at, member in enumerate(optional(field, value, list)))
    return [(path, required(path, member, dict)) for path, member in paths]


def without_nulls(values: dict[str, Any]) -> dict[str, Any]:
    """Return the fields that are set."""
    return {name: value for name, value in values.items() if value is not None}


def untranslatable(field: str, what: str) -> InvalidInput:
    """Return the error for something that only a server with its own Responses API can do."""
    return InvalidInput(field, f"{what} is not supported, because this model has only a chat API")

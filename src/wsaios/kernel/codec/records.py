"""Read the fields of a record: an instance of a dataclass, a Struct or a model of pydantic 1 or 2."""

import dataclasses
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, get_type_hints

import msgspec

from wsaios.kernel.codec.library_values import is_pydantic_model

SCALARS: Final = frozenset({str, int, float, bool, type(None)})
ROOT: Final = "__root__"
"""Stands for the key of a root model's only field, whose JSON form is that of the whole model."""
_SERIALIZERS: Final = frozenset({"PlainSerializer", "WrapSerializer"})


def fields_of(value: Any) -> dict[str, Any] | None:
    """Return the fields of a dataclass, a Struct or a model of pydantic, or None for any other value."""
    if is_pydantic_model(type(value)):
        return dict(iter(value))
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    return None


@lru_cache(maxsize=1024)
def field_names(kind: Any) -> dict[str, str] | None:
    """Return the name of each field by its key in JSON, or None if `kind` is not the class of a record."""
    if is_pydantic_model(kind):
        if not hasattr(kind, "model_fields"):
            return {field.alias: name for name, field in kind.__fields__.items()}
        if kind.__pydantic_root_model__:
            return {ROOT: "root"}
        return {field.serialization_alias or name: name for name, field in kind.model_fields.items()}
    if issubclass(kind, msgspec.Struct):
        return dict(zip(kind.__struct_encode_fields__, kind.__struct_fields__, strict=True))
    if dataclasses.is_dataclass(kind):
        return {field.name: field.name for field in dataclasses.fields(kind)}
    return None


@lru_cache(maxsize=1024)
def field_types(kind: Any) -> dict[str, Any]:
    """Return the annotations of a class's fields by name; none if they cannot be evaluated."""
    if is_pydantic_model(kind) and hasattr(kind, "model_fields"):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    with suppress(Exception):  # they may use names that exist only for type checkers
        return get_type_hints(kind)
    return {}


@lru_cache(maxsize=1024)
def fields_with_own_form(kind: Any) -> frozenset[str]:
    """Return the names of the fields that a model of pydantic 2 excludes from JSON, or writes with a serializer."""
    if not (is_pydantic_model(kind) and hasattr(kind, "model_fields")):
        return frozenset()
    serializers = kind.__pydantic_decorators__.field_serializers.values()
    names = {name for serializer in serializers for name in serializer.info.fields}
    for name, field in kind.model_fields.items():
        if field.exclude or any(type(item).__name__ in _SERIALIZERS for item in field.metadata):
            names.add(name)
    return frozenset(names)


def fields_set(value: Any) -> set[str] | None:
    """Return the set in which a model of pydantic keeps the names of its set fields, or None for any other value."""
    if not is_pydantic_model(type(value)):
        return None
    names: set[str] | None = getattr(value, "model_fields_set", None)
    return value.__fields_set__ if names is None else names


def field_value(record: Any, name: str) -> Any:
    """Return the value of a field, or None if it has none. Unlike `getattr`, this is silent on a deprecated field."""
    stored = getattr(record, "__dict__", {})
    return stored[name] if name in stored else getattr(record, name, None)

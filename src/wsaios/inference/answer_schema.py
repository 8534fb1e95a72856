"""Turn the class that describes a model's answers into a JSON Schema."""

import dataclasses
import sys
import warnings
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any, Final, is_typeddict

import msgspec

from wsaios.definitions.json_schema import check_schema
from wsaios.engines.invoke.schema import type_schema
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.codec.library_values import is_pydantic_model
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput

_DEFINITIONS: Final = ("$defs", "definitions")


def answer_schema(given: object, field: str = "schema") -> dict[str, Any]:
    """Return the JSON Schema of a pydantic class, a dataclass, a `TypedDict` or a msgspec `Struct`, or check a schema.

    Raises:
        InvalidInput: it is none of these, or has no valid schema. The error names `field`.
        MissingExtra: jsonschema-rs is not installed.
    """
    if isinstance(given, Mapping):
        return check_schema(field, dict(given))
    if not (isinstance(given, type) and _has_fields(given)):
        described = (
            f"the class {given.__name__}" if isinstance(given, type) else f"an instance of {type(given).__name__}"
        )
        raise InvalidInput(field, f"must be a pydantic class, a dataclass or a JSON Schema as a dict, not {described}")
    try:
        schema = _of_class(given)
    except Exception as error:  # this evaluates the annotations of the user's classes
        reason = f"{type(error).__name__}: {error}".partition("\n")[0]
        raise InvalidInput(field, f"{given.__name__} cannot be described as a JSON Schema ({reason})") from error
    _warn_of_unchecked_times(given)
    return check_schema(field, checked(_with_object_at_root(schema), field))


def _warn_of_unchecked_times(kind: type) -> None:
    """Name the times to which msgspec gives no format. Adding one would change requests that users have paid for."""
    if hasattr(kind, "__pydantic_core_schema__"):
        return
    with suppress(TypeError):  # msgspec cannot inspect every class that has a schema
        if names := list(dict.fromkeys(_unchecked_times(msgspec.inspect.type_info(kind), "", set()))):
            problem = f"{kind.__name__} accepts any text as a time in {listed(names)}"
            warnings.warn(f"{problem}; use a pydantic class to have times checked", stacklevel=1)


def _unchecked_times(part: object, name: str, seen: set[int]) -> Iterator[str]:
    """Yield the names of the fields that hold a time without a required zone, in a part of msgspec's type info."""
    if isinstance(part, msgspec.inspect.DateTimeType | msgspec.inspect.TimeType):
        if not part.tz:
            yield name
    elif isinstance(part, tuple):
        for member in part:
            yield from _unchecked_times(member, name, seen)
    elif isinstance(part, msgspec.Struct) and id(part) not in seen:
        seen.add(id(part))
        inner = part.name if isinstance(part, msgspec.inspect.Field) else name
        yield from _unchecked_times(msgspec.structs.astuple(part), inner, seen)


def _has_fields(kind: type) -> bool:
    is_record = dataclasses.is_dataclass(kind) or is_typeddict(kind) or issubclass(kind, msgspec.Struct)
    return is_record or is_pydantic_model(kind)


def _of_class(kind: Any) -> dict[str, Any]:
    if is_pydantic_model(kind):
        return dict(kind.model_json_schema() if hasattr(kind, "model_json_schema") else kind.schema())
    if hasattr(kind, "__pydantic_core_schema__"):
        # pydantic is no dependency, but it is loaded, since this is one of its dataclasses.
        return dict(sys.modules["pydantic"].TypeAdapter(kind).json_schema())
    definitions: dict[str, Any] = {}
    return type_schema(kind, definitions) | {"$defs": definitions}


def _with_object_at_root(schema: dict[str, Any]) -> dict[str, Any]:
    """Replace a reference at the root by its target, because providers want ``"type": "object"`` there."""
    reference = schema.get("$ref", "")
    for section in _DEFINITIONS:
        prefix = f"#/{section}/"
        if reference.startswith(prefix):
            definitions = dict(schema[section])
            name = reference.removeprefix(prefix)
            is_recursive = msgspec.json.encode(reference) in msgspec.json.encode(definitions)
            root: dict[str, Any] = definitions[name] if is_recursive else definitions.pop(name)
            return root | {section: definitions} if definitions else root
    return schema

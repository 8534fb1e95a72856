"""Describe the arguments of a handler as a JSON Schema."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, get_args, get_origin

import msgspec

from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.invoke.signatures.annotations import arguments_taken
from wsaios.kernel.codec.library_values import can_build, is_pydantic_model, scalar_type
from wsaios.kernel.codec.typed import members

_REFERENCE: Final = "#/$defs/{name}"


def arguments_schema(handler: Handler) -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of the object of arguments that one task of the handler takes.

    An argument without an annotation, or of a type that has no JSON form, accepts any value. Models are described
    under ``$defs``.
    """
    taken = arguments_taken(handler.function, handler.context, batched=handler.batched)
    definitions: dict[str, Any] = {}
    schema: dict[str, Any] = {
        "type": "object",
        "properties": {argument.name: _schema(argument.annotation, definitions) for argument in taken},
        "required": [argument.name for argument in taken if argument.required],
        "additionalProperties": handler.accepts is None,
    }
    return schema | {"$defs": definitions} if definitions else schema


def annotation_schema(annotation: Any) -> dict[str, Any]:
    """Return the JSON Schema of one annotation, with the models that it refers to under ``$defs``."""
    definitions: dict[str, Any] = {}
    schema = _schema(annotation, definitions)
    return schema | {"$defs": definitions} if definitions else schema


def _schema(annotation: Any, definitions: dict[str, Any]) -> dict[str, Any]:
    options = members(annotation)
    if len(options) > 1:
        return {"anyOf": [_schema(option, definitions) for option in options]}
    try:
        return type_schema(annotation, definitions)
    except Exception:  # noqa: BLE001  # this evaluates the annotations of the user's classes
        return _lenient_container(options[0], definitions)


def _lenient_container(kind: Any, definitions: dict[str, Any]) -> dict[str, Any]:
    """Describe a list or dict that msgspec cannot, such as one of two models. The schema also accepts any other value.

    Workers are chosen by the fields of those models.
    """
    options = members(get_args(kind)[-1]) if get_args(kind) else ()
    items = {"anyOf": [_schema(option, definitions) for option in options if isinstance(option, type)]}
    if items["anyOf"] and get_origin(kind) in {list, Sequence}:
        described = {"type": "array", "items": items}
    elif items["anyOf"] and get_origin(kind) in {dict, Mapping}:
        described = {"type": "object", "additionalProperties": items}
    else:
        return {}
    return {"anyOf": [described, {}]}


def type_schema(annotation: Any, definitions: dict[str, Any]) -> dict[str, Any]:
    """Return the JSON Schema of a type that is not a union, and add the classes that it refers to to `definitions`.

    It evaluates the annotations of those classes, and passes on their errors.
    """

    def of_class(annotation: Any) -> dict[str, Any]:
        kind = get_origin(annotation) or annotation
        if is_pydantic_model(kind) and hasattr(kind, "model_json_schema"):
            schema: dict[str, Any] = kind.model_json_schema()
            definitions.update(schema.pop("$defs", {}))
            return schema
        if (scalar := scalar_type(kind)) is not None:
            return msgspec.json.schema(scalar)
        # msgspec takes an empty schema for a missing one.
        return {"type": ["array", "object"]} if can_build(kind) else {"description": "any value"}

    if can_build(bare := members(annotation)[0]):
        return of_class(bare)
    (schema,), named = msgspec.json.schema_components([annotation], schema_hook=of_class, ref_template=_REFERENCE)
    definitions.update(named)
    return schema

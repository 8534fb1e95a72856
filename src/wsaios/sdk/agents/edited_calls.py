"""Run a tool with the arguments that an approver has edited."""

import inspect
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime, time
from decimal import Decimal
from functools import partial
from types import NoneType
from typing import Annotated, Any, Final, TypeAliasType, Union, get_args, get_origin

import msgspec

from wsaios.engines.invoke.schema import annotation_schema
from wsaios.engines.invoke.signatures.annotations import parameters_of, signature_of
from wsaios.kernel.codec.typed import Convert, converter_of, members
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.edited_values import with_whole_numbers

_FORMATS: Final = {datetime: "date-time", time: "time"}
_KEYWORDS: Final = {
    "gt": ["exclusiveMinimum"],
    "ge": ["minimum"],
    "lt": ["exclusiveMaximum"],
    "le": ["maximum"],
    "multiple_of": ["multipleOf"],
    "min_length": ["minLength", "minItems", "minProperties"],
    "max_length": ["maxLength", "maxItems", "maxProperties"],
    "pattern": ["pattern"],
}
"""JSON Schema's keywords for the constraints that msgspec, Pydantic and annotated-types name alike."""


class UnfitEdit(Exception):  # it is a verdict
    """An edited argument cannot be passed to its tool. The argument says why."""


def check_editable(function: Callable[..., Any], editable: Sequence[str]) -> None:
    """Raise `InvalidInput` unless each name is that of a parameter of the tool."""
    for name in editable:
        if name not in (parameters := _named_parameters(function)):
            reason = f"{function.__name__} has no parameter {name!r:.80}; it has: {', '.join(parameters) or 'none'}"
            raise InvalidInput("editable", reason)


def schemas_of(function: Callable[..., Any], names: Iterable[str]) -> dict[str, dict[str, Any]]:
    """Return the JSON Schemas of those of these parameters that have an annotation."""
    parameters = [_named_parameters(function)[name] for name in names]
    return {
        parameter.name: _constrained(_schema_of(parameter.annotation), _constraints_of(parameter))
        for parameter in parameters
        if parameter.annotation is not parameter.empty
    }


def _constrained(schema: dict[str, Any], constraints: dict[str, Any]) -> dict[str, Any]:
    if "anyOf" in schema:
        return schema | {"anyOf": [option | constraints for option in schema["anyOf"]]}
    return schema | constraints


def _constraints_of(parameter: inspect.Parameter) -> dict[str, Any]:
    """Return the keywords for constraints such as ``Field(le=500)``, which a framework applies only to the model."""
    markers = _markers_in(parameter.annotation)
    if (fields := sys.modules.get("pydantic.fields")) and isinstance(parameter.default, fields.FieldInfo):
        markers.append(parameter.default)
    keywords: dict[str, Any] = {}
    for marker in markers:
        for constraint in (marker, *getattr(marker, "metadata", ())):
            for attribute, names in _KEYWORDS.items():
                limit = getattr(constraint, attribute, None)
                # A bound may also be a date, which JSON Schema can't express.
                if isinstance(limit, str if attribute == "pattern" else int | float | Decimal):
                    keywords |= dict.fromkeys(names, float(limit) if isinstance(limit, Decimal) else limit)
    return keywords


def _markers_in(annotation: Any) -> list[Any]:
    """Return the metadata of an `Annotated` type, which may also be optional or have an alias."""
    origin = get_origin(annotation)
    if isinstance(annotation, TypeAliasType):
        return _markers_in(annotation.__value__)
    if origin is Annotated:
        return [*_markers_in(annotation.__origin__), *annotation.__metadata__]
    options = [option for option in get_args(annotation) if option is not NoneType]
    return _markers_in(options[0]) if origin is Union and len(options) == 1 else []


def _schema_of(annotation: Any) -> dict[str, Any]:
    # msgspec names these formats only for a value that must have a time zone.
    for kind, name in _FORMATS.items():
        if [member for member in members(annotation) if member is not NoneType] == [kind]:
            return annotation_schema(annotation) | {"format": name}
    return annotation_schema(annotation)


def with_edits(call: partial[Any], edits: Mapping[str, Any]) -> partial[Any]:
    """Return the call with these JSON values, converted to their annotations, in place of its own.

    Raises:
        UnfitEdit: a value does not fit, or a deploy has removed its parameter.
    """
    parameters = _named_parameters(call.func)
    bound = signature_of(call.func).bind(*call.args, **call.keywords)
    bound.apply_defaults()
    for name, value in edits.items():
        if name not in parameters:
            reason = f"the tool has no parameter {name!r}"
            raise UnfitEdit(reason)
        annotation = parameters[name].annotation
        convert = None if annotation is inspect.Parameter.empty else converter_of(annotation)
        try:
            bound.arguments[name] = value if convert is None else _converted(value, convert)
        except Exception as error:  # a user's validator may raise anything
            reason = f"the new value of {name!r} is invalid: {error}"
            raise UnfitEdit(reason) from error
    return partial(call.func, *bound.args, **bound.kwargs)


def _converted(value: Any, convert: Convert) -> Any:
    try:
        return convert(value)
    except msgspec.ValidationError:
        return convert(with_whole_numbers(value))


def _named_parameters(function: Callable[..., Any]) -> dict[str, inspect.Parameter]:
    variadic = {inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD}
    return {name: parameter for name, parameter in parameters_of(function).items() if parameter.kind not in variadic}

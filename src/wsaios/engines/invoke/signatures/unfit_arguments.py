"""Warn when a handler gets plain JSON because an argument does not fit its model, as after a field was added."""

import dataclasses
import logging
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, Literal, NamedTuple, get_args

import msgspec

from wsaios.engines.invoke.warned import should_warn
from wsaios.kernel.codec.records import field_names, field_types
from wsaios.kernel.codec.typed import members

_MAX_FIELDS: Final = 10
_MESSAGE: Final = (
    "the argument %r of %s does not fit its annotation (%s), so the handler gets a plain %s. If the model has changed "
    "since the task was submitted, give its new fields a default. Other tasks with this problem are not logged"
)
_MSGSPEC_MISSING: Final = re.compile(r"Object missing required field `([^`]*)`")
_MSGSPEC_PATH: Final = re.compile(r" - at `\$([^`]*)`$")


class _Rejected(NamedTuple):
    path: list[str]
    problem: Literal["missing", "invalid"]


def warn_of_unfit_argument(handler: str, parameter: str, options: Sequence[Any], value: Any, error: Exception) -> None:
    """Log the fields for which `value` could not be converted to one of the types `options`.

    This happens once in this process for each handler and parameter. The log gets only names that the classes declare,
    because an error's message and the keys of a dict may hold users' data.
    """
    if not should_warn("unfit arguments", handler, parameter):
        return
    with suppress(Exception):  # an unusual annotation must not fail the task
        if declared := _declared_names(options):
            rejected = [*_missing_dataclass_fields(options, value), *_rejected_fields(error, declared)]
            details = _describe(rejected) or f"{type(error).__name__} for the whole value"
            logging.getLogger("wsaios.tasks").warning(
                _MESSAGE, parameter, handler, details, type(value).__name__, extra={"handler": handler}
            )


def _describe(rejected: Iterable[_Rejected]) -> str:
    problems = [f"{'.'.join(field.path)} is {field.problem}" for field in rejected if field.path]
    return ", ".join(list(dict.fromkeys(problems))[:_MAX_FIELDS])


def _declared_names(options: Iterable[Any]) -> set[str]:
    """Return the names and the JSON keys of the fields of all records in these types, at any depth."""
    names: set[str] = set()
    seen: list[Any] = []
    unvisited = list(options)
    while unvisited:
        kind = unvisited.pop()
        if kind in seen:
            continue
        seen.append(kind)
        inner = list(get_args(kind))
        if isinstance(kind, type) and (fields := field_names(kind)) is not None:
            names.update(fields, fields.values())
            inner += field_types(kind).values()
        unvisited += [member for annotation in inner for member in members(annotation)]
    return names


def _missing_dataclass_fields(options: Iterable[Any], value: Any) -> list[_Rejected]:
    """Return all the missing fields of a dataclass, because msgspec reports only the first."""
    classes = [option for option in options if dataclasses.is_dataclass(option)]
    if len(classes) != 1 or not isinstance(value, dict):
        return []
    return [
        _Rejected([field.name], "missing")
        for field in dataclasses.fields(classes[0])
        if field.init and field.default is field.default_factory is dataclasses.MISSING and field.name not in value
    ]


def _rejected_fields(error: BaseException, declared: set[str]) -> list[_Rejected]:
    """Return the fields that an error of pydantic or msgspec names."""
    if isinstance(error, msgspec.ValidationError):
        location = _MSGSPEC_PATH.search(str(error))
        path = [name for name in re.findall(r"\.([^.\[]+)", location[1] if location else "") if name in declared]
        if (missing := _MSGSPEC_MISSING.match(str(error))) and missing[1] in declared:
            return [_Rejected([*path, missing[1]], "missing")]
        # The cause is the error of a model of pydantic inside a list or a dataclass.
        inner = [] if error.__cause__ is None else _rejected_fields(error.__cause__, declared)
        return [_Rejected(path + field.path, field.problem) for field in inner] or [_Rejected(path, "invalid")]
    if not type(error).__module__.startswith("pydantic"):
        return []
    rejected = []
    for detail in getattr(error, "errors", list)():
        is_missing = detail["type"].endswith("missing")
        path = [key for key in detail["loc"][:-1] if key in declared]
        # The key of a missing field may be an alias, but is never data.
        path += [str(key) for key in detail["loc"][-1:] if is_missing or key in declared]
        rejected.append(_Rejected(path, "missing" if is_missing else "invalid"))
    return rejected

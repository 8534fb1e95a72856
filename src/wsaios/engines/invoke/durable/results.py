"""Store the result of a step as JSON, and give it back with the type that its function declares."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.annotations import return_type
from wsaios.engines.invoke.durable.values import fields_of, is_secret
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.codec.typed import Convert, converter_of, is_json_type
from wsaios.kernel.durable import StepError, StepRecord
from wsaios.kernel.task import Failure

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_BYTES: Final = (bytes, bytearray, memoryview)
_CONTAINERS: Final = (dict, list, tuple, set, frozenset)


def put_result(step: StepRecord, function: Callable[..., Any], value: object, writer: JsonWriter) -> None:
    """Put a function's result into its step, or an error if the result would not come back as it is."""
    data = writer.write(value, "its result")
    if isinstance(data, Failure):
        step.state = "failed"
        step.error = StepError(data.kind, data.message)
        return
    back = msgspec.json.decode(data)
    misfit = ""
    try:
        back = _as_annotated(back, return_type(function))
    except Exception as error:  # noqa: BLE001  # a user's validator may raise anything
        misfit = str(error) or type(error).__name__
    if change := _change(value, back, misfit):
        step.state = "failed"
        step.error = StepError("ResultChanged", f"its result{change}")
    else:
        step.result = data
        step.typed = not misfit


def result_of(function: Callable[..., Any], step: StepRecord) -> Any:
    """Decode the result of a step. Raise if it fitted the function's annotation when it was stored, and does not now.

    As with a handler's arguments, a value that never fitted is returned as plain JSON.
    """
    value = msgspec.json.decode(step.result)
    try:
        return _as_annotated(value, return_type(function))
    except Exception:
        if step.typed:
            raise
        return value


def as_type(value: Any, kind: Any) -> Any:
    """Convert a decoded value to a type that the caller asked for. Raise if it does not fit."""
    convert = _conversion(kind)[0]
    return value if convert is None else convert(value)


def _as_annotated(value: Any, annotation: Any) -> Any:
    convert, is_plain = _conversion(annotation)
    converted = value if convert is None else convert(value)
    return value if is_plain or value is None else converted


def _conversion(kind: Any) -> tuple[Convert | None, bool]:
    """Return the conversion to a type, and whether decoded JSON has that type already."""
    if kind is Any:
        return None, True
    with suppress(TypeError):  # the type is not hashable
        return _cached_conversion(kind)
    return _cached_conversion.__wrapped__(kind)


@lru_cache(maxsize=256)
def _cached_conversion(kind: Any) -> tuple[Convert | None, bool]:
    return converter_of(kind), is_json_type(kind)


def _change(value: Any, back: Any, misfit: str) -> str:
    """Say where and how `back` differs from `value`, apart from being its plain JSON form; empty if it does not.

    `misfit` is the reason why `back` could not be converted to the annotated type, if it could not.
    """
    kind = type(value)
    if isinstance(value, _BYTES) != isinstance(back, _BYTES):
        return f" is {kind.__name__}, and would come back as {type(back).__name__}; correct the return annotation"
    if kind in _SCALARS or isinstance(value, (*_BYTES, Decimal, date, Enum)):
        comparable = type(back) is kind or (back is not ... and (value is None) != (back is None))
        return " would come back with another value" if comparable and value != back and value == value else ""  # noqa: PLR0124  # NaT and NaN differ from themselves
    if is_secret(value):
        return " is a secret, which must not be stored; read the secret inside the step that uses it"
    fields = fields_of(value)
    if fields is not None and (misfit or (type(back) is not kind and fields_of(back) is not None)):
        reason = f"it does not fit the annotated type: {misfit:.500}" if misfit else "annotate its exact type"
        return f" is a {kind.__name__}, and would come back as a {type(back).__name__}; {reason}"
    for key, part, other in _parts(value if fields is None else fields, back):
        if change := _change(part, other, misfit):
            return f"[{key!r}]{change}"
    return " would come back with another value" if _loses_items(value if fields is None else {}, back) else ""


def _loses_items(value: Any, back: Any) -> bool:
    """Return whether a container comes back smaller or as None, as a field does that its model excludes from JSON."""
    if not isinstance(value, _CONTAINERS):
        return False
    return back is None or (isinstance(back, _CONTAINERS) and len(back) < len(value))


def _parts(value: Any, back: Any) -> list[tuple[object, Any, Any]]:
    """Pair the items of a container with those that came back. An item without a match is paired with ``...``."""
    if isinstance(value, Mapping):
        others = back if isinstance(back, Mapping) else fields_of(back) or {}
        return [(key, part, others.get(key, ...)) for key, part in value.items()]
    if isinstance(value, set | frozenset) and value == back:
        return []
    if isinstance(value, list | tuple | set | frozenset):
        items = back if isinstance(back, list | tuple) else ()
        return [(index, part, items[index] if index < len(items) else ...) for index, part in enumerate(value)]
    return []

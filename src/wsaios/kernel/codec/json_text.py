"""Fast JSON encoding, with errors that give the path of the value that cannot be encoded."""

import dataclasses
import math
from collections.abc import Callable, Collection, Iterator, Mapping
from copy import copy
from typing import Any, Final

import msgspec
from msgspec.structs import force_setattr

from wsaios.kernel.codec.library_values import to_builtin
from wsaios.kernel.codec.vectors import Vector
from wsaios.kernel.tasks.task import Failure

MAX_DEPTH: Final = 100
USE_REFERENCE: Final = "store it elsewhere and pass a reference to it"

_SCALARS: Final = frozenset({str, int, float, bool, type(None), msgspec.Raw})
"""The types that have no parts to check. `Raw` is JSON already."""

_encode: Final = msgspec.json.Encoder(enc_hook=to_builtin).encode
Test = Callable[[object], str | None]


class _BadKey:
    """Marker that `_entries` yields for a dict key that JSON cannot represent."""


class JsonWriter:
    """Encodes values as JSON, up to a maximum size in bytes. `remedy` ends the error for a larger one."""

    def __init__(self, max_bytes: int, remedy: str = USE_REFERENCE) -> None:
        self._remedy = remedy
        self._max_bytes = max_bytes

    def write(self, value: object, what: str = "result") -> bytes | Failure:
        """Return the value as JSON, or a `Failure` that says why it cannot be encoded; `what` names the value in it.

        NaN and Infinity are rejected at any depth. So are keys that are not strings, because they would be decoded as
        strings. Tuples, sets, dataclasses, Structs, enums, dates and bytes (base64) are encoded as msgspec does, and
        paths and the values of pydantic, NumPy and pandas as `to_builtin` does.
        """
        try:
            data = _encode(value)
        except Exception as error:  # noqa: BLE001  # any encoder error is caused by the value
            return Failure("ResultNotJson", _first_flaw(value, what, _not_encodable) or f"{what}: {error}")
        if len(data) > self._max_bytes:
            return self._too_large(data, what)
        # The encoder writes NaN and Infinity as null, so the slow check is needed only if the output contains null.
        if data.find(b"null") >= 0 and value is not None:
            flaw = _first_flaw(value, what, _not_finite)
            if flaw:
                return Failure("ResultNotJson", flaw)
        # The encoder turns numeric and date keys into strings. Output without objects needs no check for those, and a
        # flat dict needs only one loop.
        if objects := data.count(b"{"):
            if objects == 1 and type(value) is dict:
                for key in value:
                    if type(key) is not str:
                        break
                else:
                    return data
            flaw = _first_flaw(value, what, _not_a_key) if _has_non_string_key(value) else None
            if flaw:
                return Failure("ResultNotJson", flaw)
        return data

    def write_packed(self, vector: Vector) -> bytes | Failure:
        """Return a result as a packed list, or the `Failure` that it is too large."""
        data = vector.packed()
        return data if len(data) <= self._max_bytes else self._too_large(data, "result")

    def _too_large(self, data: bytes, what: str) -> Failure:
        sizes = f"{len(data)} bytes, the limit is {self._max_bytes}"
        return Failure("ResultTooLarge", f"{what} has {sizes}; {self._remedy}")


def as_text(value: object) -> str:
    """Return a string as it is, and anything else as JSON."""
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def without_sets(value: Any) -> Any:
    """Return an encodable value with its sets replaced by lists, sorted the same way in every process."""
    if isinstance(value, set | frozenset):
        return sorted(map(without_sets, value), key=_encode)
    if isinstance(value, Mapping):
        return {key: without_sets(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [without_sets(item) for item in value]
    names = _fields(value)
    if names is None:
        plain = _builtin(value)
        return value if plain is value else without_sets(plain)
    # Copy the object instead of converting it, because its class determines how it is encoded.
    written = copy(value)
    put = force_setattr if isinstance(value, msgspec.Struct) else object.__setattr__
    for name in names:
        put(written, name, without_sets(getattr(value, name)))
    return written


def _has_string_keys(value: dict[object, object]) -> bool:
    for key in value:  # noqa: SIM110  # all() takes twice as long for the few keys of typical arguments
        if not isinstance(key, str):
            return False
    return True


def _has_non_string_key(value: object) -> bool:
    """Return whether any key, at any depth, is not a string.

    This is faster than `_first_flaw`: it builds no paths and skips containers that hold only scalars.
    """
    left: list[Any] = [value]
    while left:
        item = left.pop()
        kind = type(item)
        if kind in _SCALARS:
            continue
        if kind is dict:
            if not _has_string_keys(item):
                return True
            inner: Collection[Any] = item.values()
        elif kind is list or kind is tuple:
            inner = item
        else:
            item = _builtin(item)
            if isinstance(item, dict) and not _has_string_keys(item):
                return True
            inner = [part for _, part in _children(item, "") or ()]
        if not _SCALARS.issuperset(map(type, inner)):
            left.extend(inner)
    return False


def _not_a_key(value: object) -> str | None:
    return "cannot be a key in JSON; use str" if isinstance(value, _BadKey) else None


def _not_finite(value: object) -> str | None:
    if isinstance(value, float) and not math.isfinite(value):
        return f"is {value!r}, which JSON cannot represent; use None or a finite number"
    return None


def _not_encodable(value: object) -> str | None:
    if isinstance(value, _BadKey):
        return _not_a_key(value)
    try:
        _encode(value)
    except UnicodeEncodeError as error:
        return f"has a lone surrogate at character {error.start}, which UTF-8 cannot encode"
    except Exception:  # noqa: BLE001  # any encoder error is caused by the value
        kind = type(value)
        name = kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"
        remedy = "use its .tolist()" if hasattr(kind, "tolist") else "use str, int, float, bool, None, list or dict"
        return f"is of type {name}, which JSON cannot represent; {remedy}"
    return None


def _first_flaw(value: object, path: str, test: Test, depth: int = 0) -> str | None:
    value = _builtin(value)
    inner = _children(value, path)
    if inner is None:
        problem = test(value)
        return f"{path} {problem}" if problem else None
    if depth == MAX_DEPTH:
        return f"{path} is nested more than {MAX_DEPTH} levels deep, or it contains itself"
    for where, item in inner:
        flaw = _first_flaw(item, where, test, depth + 1)
        if flaw:
            return flaw
    return None


def _builtin(value: object) -> object:
    """Return what the encoder writes in place of a library's value, or else the value itself."""
    if type(value) in _SCALARS or isinstance(value, (dict, list, tuple)):
        return value
    try:
        return to_builtin(value)
    except Exception:  # noqa: BLE001  # a model's serializer may raise anything; the encoder reports it
        return value


def _children(value: object, path: str) -> Iterator[tuple[str, object]] | None:
    """Return the (path, item) pairs of a container, or None for any other value."""
    if isinstance(value, dict):
        return _entries(value, path)
    if isinstance(value, (list, tuple, set, frozenset)):
        return ((f"{path}[{index}]", item) for index, item in enumerate(value))
    names = _fields(value)
    return None if names is None else ((f"{path}.{name}", getattr(value, name)) for name in names)


def _fields(value: object) -> Iterator[str] | None:
    """Return the field names of a Struct or dataclass instance, or None for any other value."""
    if isinstance(value, msgspec.Struct):
        return iter(value.__struct_fields__)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return (field.name for field in dataclasses.fields(value))
    return None


def _entries(value: dict[object, object], path: str) -> Iterator[tuple[str, object]]:
    for key, item in value.items():
        if not isinstance(key, str) or not _encodable(key):
            yield f"{path}: the key {key!r}", _BadKey()
        yield f"{path}[{key!r}]", item


def _encodable(key: str) -> bool:
    if key.isascii():
        return True
    try:
        key.encode()
    except UnicodeEncodeError:
        return False
    return True

"""Store a value together with its types, for where no annotation says what it was.

A JSON scalar stands for itself. Any other value is a list of the module and name of its class, and its content.
"""

import importlib
import math
import sys
from collections.abc import Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any, Final
from uuid import UUID

import msgspec

from wsaios.kernel.codec.library_values import is_pydantic_model, is_secret, scalar_type
from wsaios.kernel.codec.records import fields_of
from wsaios.kernel.stored_modules import current_module, stored_module

_MAIN: Final = frozenset({"__main__", "__mp_main__"})
_COLLECTIONS: Final = (list, tuple, set, frozenset)
_AS_TEXT: Final = (bytes, bytearray, datetime, date, time, timedelta, Decimal, UUID)
_CREDENTIALS: Final = (
    *("headers", "authorization", "cookie", "cookies", "password", "secret", "api_key", "apikey", "secret_key"),
    *("access_token", "api_token", "auth_token", "refresh_token"),
)


def packed(value: Any, *, refuse_credentials: bool = False) -> Any:
    """Return the JSON form of a value.

    Raises:
        TypeError: the value could not be rebuilt, or `refuse_credentials` is set and a part is named as a credential.
    """
    kind = type(value)
    if value is None or kind in {bool, int, str} or (kind is float and math.isfinite(value)):
        return value
    if refuse_credentials and _has_credential(value):
        raise TypeError("it may hold credentials")
    pack = partial(packed, refuse_credentials=refuse_credentials)
    if kind is dict:
        content: Any = [[pack(key), pack(item)] for key, item in value.items()]
    elif kind in _COLLECTIONS:
        content = [pack(item) for item in value]
    elif kind in _AS_TEXT:
        content = msgspec.to_builtins(value)
    elif kind is float or scalar_type(kind) is str:
        content = str(value)
    else:
        content = pack(value.value if isinstance(value, Enum) else _state(value))
    return [stored_module(kind.__module__), kind.__qualname__, content]


def unpacked(data: Any) -> Any:
    """Rebuild the value that `packed` was given. Raises if the code no longer has one of its classes."""
    if not isinstance(data, list):
        return data
    kind = class_named(data[0], data[1], object)
    content = data[2]
    if kind is dict:
        return {unpacked(key): unpacked(item) for key, item in content}
    if kind in _COLLECTIONS:
        return kind(map(unpacked, content))
    if kind in _AS_TEXT:
        return msgspec.convert(content, kind)
    if issubclass(kind, float | Enum) or scalar_type(kind) is str:
        return kind(unpacked(content))
    return _built(kind, unpacked(content))


def names_credential(name: object) -> bool:
    """Return whether an attribute, key or header with this name usually holds a credential."""
    if isinstance(name, bytes):
        name = name.decode("latin-1")
    return isinstance(name, str) and name.lower().replace("-", "_").endswith(_CREDENTIALS)


def credentials_named_in(text: str) -> set[str]:
    """Return the words in a text for which `names_credential` is true."""
    normalized = text.lower().replace("-", "_")
    return {name for name in _CREDENTIALS if name in normalized}


def class_named(module: str, name: str, base: type) -> Any:
    """Find a class by its names. One that is defined inside a function is found among the subclasses of `base`."""
    module = current_module(module)
    with suppress(ImportError, AttributeError):
        target: Any = sys.modules["__main__"] if module in _MAIN else importlib.import_module(module)
        for part in name.split("."):
            target = getattr(target, part)
        if isinstance(target, type) and issubclass(target, base):
            return target
    named = [kind for kind in _subclasses(base) if kind.__qualname__ == name]
    return [kind for kind in named if kind.__module__ == module or module in _MAIN][-1]


def _has_credential(value: Any) -> bool:
    """Return whether this is a dict or a list of pairs that names a credential, or a URL with a password."""
    if isinstance(value, dict):
        return any(map(names_credential, value))
    if isinstance(value, list | tuple):
        return any(isinstance(pair, list | tuple) and pair[1:] and names_credential(pair[0]) for pair in value)
    return scalar_type(type(value)) is str and bool(getattr(value, "password", None))


def _state(value: Any) -> dict[str, Any]:
    if is_pydantic_model(type(value)):
        return dict(value.__getstate__())
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return dict(value._asdict())
    if is_secret(value) or (fields := fields_of(value)) is None:
        raise TypeError(f"a value of type {type(value).__name__} cannot be stored")
    return getattr(value, "__dict__", {}) | fields


def _built(kind: Any, state: dict[str, Any]) -> Any:
    """Create an object from its `_state`. Where possible its constructor is not run, because it may change fields."""
    if issubclass(kind, msgspec.Struct | tuple):
        return kind(**state)
    value = object.__new__(kind)
    if is_pydantic_model(kind):
        value.__setstate__(state)
    else:
        for name, attribute in state.items():
            object.__setattr__(value, name, attribute)
    return value


def _subclasses(kind: type) -> Iterator[type]:
    subclass: type
    for subclass in type.__subclasses__(kind):
        yield subclass
        yield from _subclasses(subclass)

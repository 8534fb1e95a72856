"""Give converted arguments the classes and the unset fields that their hints name.

A class is taken only from the handler's annotations, so a hint cannot make a worker import anything.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, get_args, get_origin

import msgspec
from msgspec.structs import force_setattr

from wsaios.kernel.codec.hints import NO_HINT, Hint
from wsaios.kernel.codec.records import ROOT, SCALARS, field_names, field_types, field_value, fields_set
from wsaios.kernel.codec.typed import converter_of, members
from wsaios.kernel.stored_modules import stored_module


def restored(value: Any, plain: Any, options: Sequence[Any], hint: Hint) -> Any:
    """Return `value`, which was converted from the JSON value `plain` to one of the types `options`, as it was sent."""
    if hint is NO_HINT:
        return value
    if hint.items:
        return _with_items(value, plain, options, hint.items)
    is_only_option = len(options) == 1 and options[0] is type(value)
    own = None if is_only_option else _own_class(options, hint)
    if own is not None and type(value) is not (get_origin(own) or own):
        value = _rebuilt(value, plain, own, hint)
    kind: Any = type(value)
    if (names := field_names(kind)) is not None:
        _restore_fields(value, {ROOT: plain} if ROOT in names else plain, names, hint)
    elif not hint.name and isinstance(value, dict):
        # This is the row of a batched handler, which may be a TypedDict.
        items = [hint.fields.get(key, NO_HINT) for key in value]
        return _with_items(value, plain, options, items)
    return value


def _own_class(options: Sequence[Any], hint: Hint) -> Any:
    """Return the option that is the sender's class, or None. A script's module has another name on its workers."""
    named = [option for option in options if getattr(option, "__qualname__", None) == hint.name]
    if len(named) > 1:
        named = [option for option in named if stored_module(option.__module__) == hint.module]
    return named[0] if len(named) == 1 else None


def _rebuilt(value: Any, plain: Any, own: Any, hint: Hint) -> Any:
    """Convert `plain` to the class `own`. Return `value` if it does not fit."""
    convert = converter_of(own)
    if convert is None:
        return value
    with suppress(Exception):  # a user's validator may raise anything
        return convert(plain)
    with suppress(Exception):
        # A model does not validate its defaults, as in ``count: int = None``, and may forbid a newer version's fields.
        known = field_names(own) or {}
        left_out = {key for key in hint.unset if plain.get(key) is None or key not in known}
        if left_out:
            return convert({key: item for key, item in plain.items() if key not in left_out})
    return value


def _restore_fields(record: Any, plain: Any, names: dict[str, str], hint: Hint) -> None:
    if hint.unset and (given := fields_set(record)) is not None:
        for key in hint.unset:
            given.discard(names.get(key, key))
    if not hint.fields or not isinstance(plain, dict):
        return
    kind: Any = type(record)
    assign = force_setattr if isinstance(record, msgspec.Struct) else object.__setattr__
    for key in hint.fields.keys() & names.keys() & plain.keys():
        name = names[key]
        before = field_value(record, name)
        after = restored(before, plain[key], _field_options(kind, name), hint.fields[key])
        if after is not before:
            assign(record, name, after)


@lru_cache(maxsize=4096)
def _field_options(kind: Any, name: str) -> tuple[Any, ...]:
    return members(field_types(kind).get(name, Any))


def _with_items(value: Any, plain: Any, options: Sequence[Any], hints: list[Hint]) -> Any:
    """Return a container with its items restored. One that a validator has resized or reordered stays as it is."""
    items = _items(value)
    plain_items = _items(plain)
    if not len(items) == len(plain_items) == len(hints) or _is_reordered(items, plain_items):
        return value
    types = _item_types(options)
    new_items = [
        restored(item, plain_item, types, hint)
        for item, plain_item, hint in zip(items, plain_items, hints, strict=True)
    ]
    if all(new is old for new, old in zip(new_items, items, strict=True)):
        return value
    if isinstance(value, dict):
        updated = value.copy()
        updated.update(zip(value, new_items, strict=True))
        return updated
    if isinstance(value, tuple) or all(get_origin(option) is tuple for option in options):
        return getattr(value, "_make", tuple)(new_items)
    return new_items


def _is_reordered(items: Sequence[Any], plain_items: Sequence[Any]) -> bool:
    """Return whether the first item that differs from the JSON value at its position matches another one."""
    if len(items) == 1:
        return False
    for item, plain_item in zip(items, plain_items, strict=True):
        if not _matches(item, plain_item):
            return any(_matches(item, other) for other in plain_items)
    return False


def _matches(value: Any, plain: Any) -> bool:
    """Return whether a value may have been converted from `plain`. This runs none of the user's serializers."""
    kind: Any = type(value)
    if kind in SCALARS:
        return bool(value == plain)
    if (names := field_names(kind)) is not None:
        return _record_matches(value, names, plain)
    if isinstance(value, dict) and isinstance(plain, dict):
        return all(_matches(value[key], plain[key]) for key in value.keys() & plain.keys())
    if isinstance(value, list | tuple) and isinstance(plain, list):
        return len(value) == len(plain) and all(map(_matches, value, plain, strict=True))
    try:
        return isinstance(value, set | frozenset) or msgspec.to_builtins(value) == plain
    except TypeError:  # only its library knows its JSON form
        return True


def _record_matches(record: Any, names: dict[str, str], plain: Any) -> bool:
    if ROOT in names:
        return _matches(field_value(record, names[ROOT]), plain)
    if not isinstance(plain, dict):
        return _matches({key: field_value(record, name) for key, name in names.items()}, plain)
    stored = getattr(record, "__dict__", {})
    for key, name in names.items():
        if key not in plain:
            continue
        # This runs for every field of every item, so the usual ones are compared without a call.
        field = stored[name] if name in stored else field_value(record, name)
        matches = field == plain[key] if type(field) in SCALARS else _matches(field, plain[key])
        if not matches:
            return False
    return True


def _items(container: Any) -> Sequence[Any]:
    if isinstance(container, dict):
        return list(container.values())
    return container if isinstance(container, list | tuple) else ()


def _item_types(options: Sequence[Any]) -> list[Any]:
    """Return the types that the items of these containers may have. A TypedDict or a NamedTuple has them as fields."""
    types: list[Any] = []
    for option in options:
        has_fields = isinstance(option, type) and issubclass(option, dict | tuple)
        for annotation in field_types(option).values() if has_fields else get_args(option):
            types += [member for member in members(annotation) if member not in types]
    return types

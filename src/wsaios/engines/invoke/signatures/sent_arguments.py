"""Warn the sender of a task about arguments that its function would not get as they are."""

import logging
from collections.abc import Hashable, Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.signatures.annotations import Conversion
from wsaios.engines.invoke.signatures.registered import Registered
from wsaios.engines.invoke.warned import should_warn
from wsaios.kernel.codec.changes import Change, changes_in
from wsaios.kernel.codec.hints import encode_hints, is_built_in
from wsaios.kernel.codec.library_values import from_builtin, is_pydantic_model, is_secret, to_builtin
from wsaios.kernel.codec.records import field_names
from wsaios.kernel.codec.traits import traits_of

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_CHECKED_WITHOUT_HINTS: Final = (bytes, set, frozenset)
_encode: Final = msgspec.json.Encoder(enc_hook=to_builtin).encode


def may_change(arguments: Mapping[str, object]) -> bool:
    """Return whether any argument is more than a scalar of JSON."""
    return not _SCALARS.issuperset(map(type, arguments.values()))


def warn_of_changes(handler: Registered, arguments: Mapping[str, object] | None) -> None:
    """Log each field that would arrive changed, once in this process and without its value. This never raises.

    The check runs a model's validators, so it is repeated only for a value with a trait that none has had before.
    Call it only after the arguments have been encoded. It encodes them again, which uses up an iterator or a file.
    """
    if handler.batched or arguments is None:
        return
    for name, value in arguments.items():
        if type(value) in _SCALARS:
            continue
        try:
            if is_built_in(value) and not isinstance(value, _CHECKED_WITHOUT_HINTS):
                continue
            traits = traits_of(value)
            checked = _checked_traits(handler.name, name, handler.convert)
            if traits <= checked:
                continue
            checked.update(traits)
            hints = encode_hints({name: value})
            if hints or isinstance(value, _CHECKED_WITHOUT_HINTS):
                for change in _changes(name, value, handler.convert, hints):
                    _warn(handler.name, name, change)
        except Exception, SystemExit:  # noqa: BLE001, S112  # the user's code; the submission reports what is invalid
            continue


@lru_cache(maxsize=1024)
def _checked_traits(_handler: str, _parameter: str, _convert: Conversion | None) -> set[Hashable]:
    """Return the set in which the traits of a parameter's checked values are collected."""
    return set()


def _changes(name: str, value: object, convert: Conversion | None, hints: bytes) -> list[Change]:
    plain = msgspec.json.decode(_encode(value))
    if convert is None or not convert.converts(name):
        # The function has asked for the JSON form.
        return changes_in(value, plain)
    back = convert({name: plain}, hints)[name]
    # The annotation may ask for another container, as `Sequence` does for a tuple.
    if isinstance(value, list | tuple) and isinstance(back, list | tuple):
        return changes_in(list(value), list(back), exact=True)
    return changes_in(value, back, exact=bool(hints) or type(back) is type(value))


def _warn(handler: str, argument: str, change: Change) -> None:
    # The keys of a dict are values too.
    place = argument + "".join(f".{key}" if is_field else "[...]" for key, is_field in change.path)
    for field in [f"{place}.{name}" for name in _rejected_fields(change.value)] or [place]:
        if should_warn("sent arguments", handler, field):
            logging.getLogger("wsaios").warning(
                "%s will not get %s as it was sent: %s", handler, field, _reason(change)
            )


def _rejected_fields(value: Any) -> list[str]:
    """Return the fields for which a model of pydantic rejects its own JSON form."""
    kind: Any = type(value)
    if not is_pydantic_model(kind):
        return []
    try:
        from_builtin(kind, to_builtin(value))
    except ValueError as error:
        keys = {key for detail in getattr(error, "errors", list)() for key in detail["loc"][:1]}
        aliases = {name: str(field.validation_alias) for name, field in getattr(kind, "model_fields", {}).items()}
        return [name for key, name in (field_names(kind) or {}).items() if keys & {key, name, aliases.get(name)}]
    return []


def _reason(change: Change) -> str:
    if is_secret(change.value):
        return "a secret is stored as asterisks; read it inside the function"
    remedy = "check its annotation, aliases, serializers and validators"
    if change.back is ... or type(change.value) is type(change.back):
        return f"it changes on its way through JSON; {remedy}"
    return f"{type(change.value).__name__} becomes {type(change.back).__name__} on its way through JSON; {remedy}"

"""Convert a table to a struct, with errors that give the path of the offending key."""

import difflib
import json
import re
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, Final, get_args, get_origin

import msgspec

from wsaios.kernel.errors import InvalidInput

Parser = Callable[[str, object], Any]
"""Validates and converts the table at a path."""
_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_HINTS: Final = {"api_key": "keep the key in an environment variable, and give that variable's name as api_key_env"}
_SERVER_HINTS: Final = {
    "api_base": "give the address as base_url",
    "headers": "keep each value in an environment variable, and name those in headers_env",
    "proxy": "set the environment variable HTTPS_PROXY",
}


def key_path(parent: str, key: str) -> str:
    """Append a key to a dotted path, quoted as in TOML if necessary."""
    key = key if _BARE_KEY.fullmatch(key) else json.dumps(key, ensure_ascii=False)
    return f"{parent}.{key}" if parent else key


def check_table(path: str, table: object, known: Collection[str] | None = None) -> Mapping[str, object]:
    """Return `table`, or raise `InvalidInput` unless it is a table whose keys are all `known` (None allows any)."""
    if not isinstance(table, Mapping):
        raise InvalidInput(path, f"must be a table, not {type(table).__name__}")
    for key in table:
        if known is not None and key not in known:
            close = difflib.get_close_matches(str(key), known, 1)
            hint = f"did you mean {close[0]}?" if close else f"the keys are {', '.join(known)}"
            hints = _HINTS | _SERVER_HINTS if "headers_env" in known else _HINTS
            raise InvalidInput(key_path(path, str(key)), f"unknown key; {hints.get(key, hint)}")
    return table


def check_variable(path: str, name: str | None, value: str = "its value", value_prefixes: tuple[str, ...] = ()) -> None:
    """Raise `InvalidInput` unless `name` is None or the name of an environment variable. The error never quotes it.

    `value` says what the variable holds, and `value_prefixes` how that begins, if it could pass for a name.
    """
    if name is not None and (not _VARIABLE.fullmatch(name) or name.startswith(value_prefixes)):
        raise InvalidInput(path, f"must be the name of an environment variable, not {value}")


def convert[T: msgspec.Struct](path: str, table: object, kind: type[T], **parsers: Parser) -> T:
    """Convert the table at `path` to a `kind`, and the tables in it to the structs of their fields.

    A field may hold one struct, or a dict or tuple of them. A parser converts each table of the field that it names.

    Raises:
        InvalidInput: a key is unknown or missing, or a value has the wrong type or range.
    """
    given = dict(check_table(path, table, kind.__struct_fields__))
    for field in msgspec.structs.fields(kind):
        if (key := field.name) in given:
            given[key] = _nested(key_path(path, key), given[key], field.type, parsers.get(key))
    try:
        return msgspec.convert(given, kind)
    except msgspec.ValidationError as error:
        reason, _, place = str(error).partition(" - at `$")
        reason = reason[0].lower() + reason[1:].replace(" | null", "")
        raise InvalidInput(f"{path}{place.rstrip('`')}".lstrip("."), reason) from None


def _nested(path: str, value: object, annotation: Any, parse: Parser | None) -> object:
    """Convert the tables in a field's value. Any other value is left for msgspec to check."""
    origin = get_origin(annotation)
    members = get_args(annotation)
    kinds = [
        candidate
        for candidate in (annotation, *members)
        if isinstance(candidate, type) and issubclass(candidate, msgspec.Struct)
    ]
    if not kinds or (value is None and type(None) in members):
        return value
    parse = parse or partial(convert, kind=kinds[0])
    if origin is dict:
        return {key: parse(key_path(path, key), table) for key, table in check_table(path, value).items()}
    if origin is not tuple:
        return parse(path, value)
    return (
        [parse(f"{path}[{at}]", table) for at, table in enumerate(value)] if isinstance(value, list | tuple) else value
    )

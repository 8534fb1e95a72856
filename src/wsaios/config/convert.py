"""Convert a table to a struct, with errors that give the path of the offending key."""

import difflib
import json
import re
from collections.abc import Collection, Mapping
from typing import Final, TypeVar

import msgspec

from wsaios.kernel.errors import InvalidInput

T = TypeVar("T", bound=msgspec.Struct)
_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_HINTS: Final = {"api_key": "keep the key in an environment variable, and give that variable's name as api_key_env"}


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
            raise InvalidInput(key_path(path, str(key)), f"unknown key; {_HINTS.get(key, hint)}")
    return table


def convert(path: str, table: object, kind: type[T]) -> T:
    """Convert the table at `path` to a `kind`.

    Raises:
        InvalidInput: a key is unknown or missing, or a value has the wrong type or range.
    """
    try:
        return msgspec.convert(check_table(path, table, kind.__struct_fields__), kind)
    except msgspec.ValidationError as error:
        reason, _, place = str(error).partition(" - at `$")
        reason = reason[0].lower() + reason[1:].replace(" | null", "")
        raise InvalidInput(f"{path}{place.rstrip('`')}".lstrip("."), reason) from None

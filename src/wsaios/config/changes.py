"""Compare the parsed TOML of two configurations, and tell what can change while a node runs."""

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from wsaios.config.convert import key_path
from wsaios.config.redaction import redacted

Document = dict[str, Any]
"""A configuration as TOML parses it."""
RELOADED: Final = ("limits", "policy", "rules", "models", "prices", "alerts", "anomalies")
"""The tables that take effect without a restart."""
RELOADED_ACCESS: Final = ("quotas", "request_limit")


def split(document: Document) -> tuple[Document, Document]:
    """Return the part that reloads, and the part that needs a restart."""
    reloaded = {name: table for name, table in document.items() if name in RELOADED}
    fixed = {name: table for name, table in document.items() if name not in (*RELOADED, "access")}
    for key, value in document.get("access", {}).items():
        (reloaded if key in RELOADED_ACCESS else fixed).setdefault("access", {})[key] = value
    return reloaded, fixed


def joined(reloaded: Document, fixed: Document) -> Document:
    """Undo `split`."""
    return {**reloaded, **fixed, "access": {**reloaded.get("access", {}), **fixed.get("access", {})}}


def digest(document: Document) -> str:
    """Identify the part that reloads. Secrets are left out, so that the digest cannot be used to guess them."""
    return hashlib.sha256(msgspec.json.encode(redacted(split(document)[0]), order="sorted")).hexdigest()


def flattened(document: Document) -> dict[str, str]:
    """Return each value as JSON, by the path of its key."""
    return dict(pair for name, table in document.items() if table != {} for pair in _values(key_path("", name), table))


def changed_keys(before: Document, after: Document) -> list[str]:
    """Return the paths of the keys that were added, removed or changed."""
    old = flattened(before)
    new = flattened(after)
    return sorted(path for path in old.keys() | new.keys() if old.get(path) != new.get(path))


def diff_lines(before: Document, after: Document) -> list[str]:
    """Return a line ``- PATH = VALUE`` for each old value, and ``+ PATH = VALUE`` for each new one, without secrets."""
    before = redacted(before)
    after = redacted(after)
    sides = {"-": flattened(before), "+": flattened(after)}
    return [
        f"{sign} {path} = {values[path]}"
        for path in changed_keys(before, after)
        for sign, values in sides.items()
        if path in values
    ]


def _values(path: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping) and value:
        for key, member in value.items():
            yield from _values(key_path(path, key), member)
    elif isinstance(value, list) and value and all(isinstance(member, Mapping) for member in value):
        for index, member in enumerate(value):
            yield from _values(f"{path}[{index}]", member)
    else:
        yield path, msgspec.json.encode(value).decode()

"""A tree of facts under dotted keys."""

from collections.abc import Iterator
from enum import Enum
from typing import Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue, bounded, checked, copied
from wsaios.kernel.errors import InvalidInput

MAX_PARTS: Final = 64


class Absent(Enum):
    """The marker for a missing value, since None is a valid one."""

    ABSENT = 0


ABSENT: Final = Absent.ABSENT


class _Fact(msgspec.Struct):
    """A value that was set at one key. It is replaced, never mutated, because a pending commit may refer to it."""

    value: JsonValue


_Branch = dict[str, "_Branch | _Fact"]


def parts_of(key: object) -> list[str]:
    """Split a dotted key into its segments.

    Raises:
        InvalidInput: the key is not a string, has an empty segment, or has more than `MAX_PARTS` segments.
    """
    if not isinstance(key, str):
        raise InvalidInput("state key", f"must be a string such as 'site.rank', not {type(key).__name__} {key!r}")
    parts = key.split(".")
    if "" in parts or len(parts) > MAX_PARTS:
        raise InvalidInput("state key", f"{key!r} must be 1 to {MAX_PARTS} names with single dots between them")
    checked(key, "state key")
    return parts


class FactTree:
    """A tree whose branches are the segments of dotted keys and whose leaves are facts.

    A fact holds the value that was set at its key. A write below that key updates the same fact.
    """

    def __init__(self) -> None:
        self._root: _Branch = {}

    def read(self, parts: list[str]) -> JsonValue | Absent:
        """Return a deep copy of the value at this path, or `ABSENT`. An empty path returns the whole tree."""
        node: _Branch | _Fact | JsonValue = self._root
        for part in parts:
            inside = node.value if isinstance(node, _Fact) else node
            if not isinstance(inside, dict) or part not in inside:
                return ABSENT
            node = inside[part]
        return _plain(node)

    def place(self, parts: list[str], value: JsonValue, *, bound: bool = False) -> list[tuple[str, JsonValue | Absent]]:
        """Store `value` at this path and return the changed facts as (key, value or `ABSENT`).

        Whatever is in the way is replaced: a scalar where a branch is needed, or a branch where the value goes.

        Raises:
            InvalidInput: `bound` is set and the enclosing fact would become too large. Nothing is changed.
        """
        branch = self._root
        for depth, part in enumerate(parts[:-1], start=1):
            node = branch.setdefault(part, {})
            if isinstance(node, _Fact):
                key = ".".join(parts[:depth])
                whole = _with(node.value, parts[depth:], value)
                node.value = bounded(whole, f"state {key!r}") if bound else whole
                return [(key, node.value)]
            branch = node
        key = ".".join(parts)
        before = branch.get(parts[-1])
        gone = _facts(before, f"{key}.") if isinstance(before, dict) else ()
        changes: list[tuple[str, JsonValue | Absent]] = [(below, ABSENT) for below, _ in gone]
        branch[parts[-1]] = _Fact(value)
        return [*changes, (key, value)]

    def is_branch(self, parts: list[str]) -> bool:
        """Return whether the path is a branch: there are facts below it, and none at or above it."""
        node: _Branch | _Fact | None = self._root
        for part in parts:
            if not isinstance(node, dict):
                return False
            node = node.get(part)
        return isinstance(node, dict)

    def facts(self) -> list[tuple[str, JsonValue]]:
        """Return all facts as (key, value). No fact is below another."""
        return list(_facts(self._root, ""))


def _facts(branch: _Branch, prefix: str) -> Iterator[tuple[str, JsonValue]]:
    for name, node in branch.items():
        if isinstance(node, _Fact):
            yield prefix + name, node.value
        else:
            yield from _facts(node, f"{prefix}{name}.")


def _plain(node: "_Branch | _Fact | JsonValue") -> JsonValue:
    if isinstance(node, _Fact):
        return copied(node.value)
    if isinstance(node, dict):
        return {name: _plain(item) for name, item in node.items()}
    return copied(node)


def _with(value: JsonValue, parts: list[str], new: JsonValue) -> JsonValue:
    altered = dict(value) if isinstance(value, dict) else {}
    altered[parts[0]] = new if len(parts) == 1 else _with(altered.get(parts[0]), parts[1:], new)
    return altered

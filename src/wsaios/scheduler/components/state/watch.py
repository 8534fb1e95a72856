"""Matching of state writes against watch patterns."""

from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple

from wsaios.kernel.codec.json_value import JsonValue, checked, same
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals.state_value import parts_of
from wsaios.scheduler.components.state.tree import ABSENT, Absent

Callback = Callable[[str, Any, Any], object]
WILDCARD: Final = "*"


class StateWrite(NamedTuple):
    """The old and new value at one key."""

    key: str
    old: JsonValue | Absent
    new: JsonValue | Absent


class Watch:
    """A callback and the pattern that it watches: ``*``, ``prefix*`` or an exact key.

    Attributes:
        exact: Whether the pattern has no ``*``.
        stem: The pattern without its ``*``.
    """

    def __init__(self, pattern: str, callback: Callback) -> None:
        self.callback = callback
        if not isinstance(pattern, str):
            raise InvalidInput("watch pattern", f"must be a string such as 'site.*', not {pattern!r:.80}")
        self.exact = not pattern.endswith(WILDCARD)
        if self.exact:
            parts_of(pattern)
        self.stem = pattern.removesuffix(WILDCARD)
        if WILDCARD in self.stem:
            raise InvalidInput("watch pattern", f"{pattern!r}: * is allowed only at the end, as in 'site.*'")
        checked(pattern, "watch pattern")
        if not callable(callback):
            raise InvalidInput("watch callback", f"{callback!r} cannot be called; pass a function of (key, old, new)")

    def is_above(self, key: str) -> bool:
        """Return whether this watch is for an exact key that is an ancestor of `key`."""
        return self.exact and key.startswith(f"{self.stem}.")

    def matches(self, write: StateWrite) -> Iterator[StateWrite]:
        """Yield the changes to report for a write at or above the watched keys."""
        if write.key == self.stem or (not self.exact and write.key.startswith(self.stem)):
            yield write
        elif self.stem.startswith(f"{write.key}."):
            key_below = self.stem[len(write.key) + 1 :]
            yield from self._change_of_exact_key(write, key_below) if self.exact else self._changes_of_leaves(write)

    def _change_of_exact_key(self, write: StateWrite, key_below: str) -> Iterator[StateWrite]:
        old = _value_at(write.old, key_below.split("."))
        new = _value_at(write.new, key_below.split("."))
        if not equal(old, new):
            yield StateWrite(self.stem, old, new)

    def _changes_of_leaves(self, write: StateWrite) -> Iterator[StateWrite]:
        old = dict(_leaves(write.old, write.key))
        new = dict(_leaves(write.new, write.key))
        for key in old | new:
            before = old.get(key, ABSENT)
            after = new.get(key, ABSENT)
            if key.startswith(self.stem) and not equal(before, after):
                yield StateWrite(key, before, after)


def equal(old: JsonValue | Absent, new: JsonValue | Absent) -> bool:
    """Return whether two values are the same, or both absent."""
    if isinstance(old, Absent) or isinstance(new, Absent):
        return old is new
    return same(old, new)


def _value_at(value: JsonValue | Absent, parts: list[str]) -> JsonValue | Absent:
    for part in parts:
        if not isinstance(value, dict) or part not in value:
            return ABSENT
        value = value[part]
    return value


def _leaves(value: JsonValue | Absent, key: str) -> Iterator[tuple[str, JsonValue]]:
    if isinstance(value, Absent):
        return
    if isinstance(value, dict) and value:
        for name, item in value.items():
            yield from _leaves(item, f"{key}.{name}")
    else:
        yield key, value

"""A tree of facts under dotted keys. A *fact* is one stored value; `parts` are the segments of a key."""

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from heapq import heapify, heappop
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue, bounded, copied


class Absent(Enum):
    """The marker for a missing value, since None is a valid one."""

    ABSENT = 0


ABSENT: Final = Absent.ABSENT


class Fact(msgspec.Struct, frozen=True, gc=False):
    """A value that was set at one key. The value is never mutated, because a pending commit may refer to it."""

    value: JsonValue
    version: int
    revision: int


class _Branch(dict[str, "_Branch | Fact"]):
    """The nodes below a key. `version` is the revision of the last write to any of them."""

    __slots__ = ("version",)
    version: int


FactChanges = list[tuple[str, Fact | None]]
"""Facts by key; None marks one that is gone."""


class FactTree:
    """A tree whose branches are the segments of dotted keys and whose leaves are facts.

    A fact holds the value that was set at its key. The keys inside that value belong to it and share its version.

    Attributes:
        revision: Counts the updates of the whole tree. No version exceeds it.
        deleted_at: The revision at which a fact was last deleted. New facts start at this version, so a key that is
            deleted and set again never repeats a version, and nothing need be stored for each deleted key.
    """

    def __init__(self, deleted_at: int = 0) -> None:
        self._root = _Branch()
        self.revision = self.deleted_at = deleted_at

    def read(self, parts: Sequence[str]) -> JsonValue | Absent:
        """Return a deep copy of the value at this path, or `ABSENT`. An empty path returns the whole tree."""
        depth, node = self._last_value(parts)
        return _to_json(node) if depth == len(parts) else ABSENT

    def version(self, parts: Sequence[str]) -> int:
        """Return the version of the value at this path, or 0 if there is none."""
        depth, _ = self._last_value(parts)
        if depth < len(parts):
            return 0
        _, node = self._last_node(parts)
        return node.version

    def view(self, paths: Iterable[Sequence[str]]) -> dict[str, JsonValue]:
        """Return a copy of the values at these paths, nested as in the tree. A missing one keeps its ancestors."""
        # The result is built under the key "", so that an empty path needs no special case.
        root: dict[str, Any] = {}
        for path in paths:
            depth, node = self._last_value(path)
            parent = root
            keys = ("", *path[:depth])
            for part in keys[:-1]:
                parent = parent.setdefault(part, {})
            if depth < len(path) and isinstance(node, dict):
                parent.setdefault(keys[-1], {})
            else:
                parent[keys[-1]] = _to_json(node)
        whole: dict[str, JsonValue] = root.get("", {})
        return whole

    def extent(self, parts: Sequence[str]) -> int:
        """Return the length of a path up to and including its first key that is missing or is not a dict.

        If there is no such key, return the length of the whole path.
        """
        depth, node = self._last_value(parts)
        return min(len(parts), depth + isinstance(node, dict))

    def is_branch(self, parts: Sequence[str]) -> bool:
        """Return whether the path is a branch: there are facts below it, and none at or above it."""
        depth, node = self._last_node(parts)
        return depth == len(parts) and isinstance(node, _Branch)

    def write(self, edits: Iterable[tuple[Sequence[str], JsonValue | Absent]], *, bound: bool = True) -> FactChanges:
        """Set or delete (`ABSENT`) values as one revision. No path may be below another, and deleted ones must exist.

        Whatever is in the way is replaced: a scalar where a branch is needed, or a branch where the value goes.

        Raises:
            InvalidInput: `bound` is set and an enclosing fact would become too large. Nothing is changed.
        """
        new_facts: dict[tuple[str, ...], JsonValue | Absent] = {}
        enclosing: dict[tuple[str, ...], JsonValue] = {}
        for parts, value in edits:
            depth, node = self._last_node(parts)
            if isinstance(node, Fact) and depth < len(parts):
                path = tuple(parts[:depth])
                enclosing[path] = _with_value(enclosing.get(path, node.value), parts[depth:], value)
            else:
                new_facts[tuple(parts)] = value
        for path, value in enclosing.items():
            new_facts[path] = bounded(value, f"state {'.'.join(path)!r}") if bound else value
        self.revision += 1
        return [change for path, value in new_facts.items() for change in self._replace(path, value)]

    def restore(self, parts: Sequence[str], fact: Fact) -> None:
        """Put back a stored fact."""
        self.revision = max(self.revision, fact.revision)
        depth, node = self._last_node(parts)
        if isinstance(node, Fact) and depth < len(parts):
            # A standby's write and the leader's may overlap. Merge this fact into the one that encloses it.
            merged = _with_value(node.value, parts[depth:], fact.value)
            fact = Fact(merged, version=self.revision, revision=self.revision)
            parts = parts[:depth]
        # Which branch lost the deleted fact is not stored, so every branch counts as changed by it.
        *_, parent = self._descend(parts, max(fact.revision, self.deleted_at))
        parent[parts[-1]] = fact

    def facts(self) -> list[tuple[str, JsonValue]]:
        """Return all facts as (key, value). No fact is below another."""
        return [(key, fact.value) for key, fact in _facts(self._root, "")]

    def sorted_facts(self, prefix: str, after: str) -> Iterator[tuple[str, Fact]]:
        """Yield the facts whose keys start with `prefix` and follow the key `after`, sorted segment by segment.

        If `prefix` leads into the value of a fact, that fact is the only match.
        """
        return _sorted_facts(self._root, "", prefix.split("."), after.split("."))

    def _replace(self, parts: Sequence[str], value: JsonValue | Absent) -> FactChanges:
        """Set or delete the node at a path, and return the facts that this has changed or removed."""
        key = ".".join(parts)
        branches = self._descend(parts, self.revision)
        before = branches[-1].get(parts[-1])
        gone = _facts(before, f"{key}.") if isinstance(before, _Branch) else ()
        changes: FactChanges = [(below, None) for below, _ in gone]
        if isinstance(value, Absent):
            self.deleted_at = self.revision
            # Delete the node, and each branch above it that becomes empty.
            for branch, part in reversed(list(zip(branches, parts, strict=True))):
                del branch[part]
                if branch:
                    break
            return changes or [(key, None)]
        version = max(1, self.deleted_at) if before is None else before.version + 1
        fact = branches[-1][parts[-1]] = Fact(value, version, self.revision)
        return [*changes, (key, fact)]

    def _descend(self, parts: Sequence[str], revision: int) -> list[_Branch]:
        """Return the branches above a path, from the root down; create them and mark them as written at `revision`."""
        branches = [self._root]
        for part in parts[:-1]:
            branch = branches[-1].get(part)
            if isinstance(branch, _Branch):
                branch.version = max(branch.version, revision)
            else:
                branch = branches[-1][part] = _Branch()
                branch.version = revision
            branches.append(branch)
        return branches

    def _last_node(self, parts: Sequence[str]) -> tuple[int, _Branch | Fact]:
        """Return the last branch or fact along a path, and how many segments lead to it."""
        node: _Branch | Fact = self._root
        for depth, part in enumerate(parts):
            if isinstance(node, Fact) or part not in node:
                return depth, node
            node = node[part]
        return len(parts), node

    def _last_value(self, parts: Sequence[str]) -> tuple[int, _Branch | JsonValue]:
        """Return the last branch or value along a path, also inside a fact, and how many segments lead to it."""
        depth, node = self._last_node(parts)
        if isinstance(node, _Branch):
            return depth, node
        value = node.value
        while depth < len(parts) and isinstance(value, dict) and parts[depth] in value:
            value = value[parts[depth]]
            depth += 1
        return depth, value


def _facts(branch: _Branch, prefix: str) -> Iterator[tuple[str, Fact]]:
    for name, node in branch.items():
        if isinstance(node, Fact):
            yield prefix + name, node
        else:
            yield from _facts(node, f"{prefix}{name}.")


def _sorted_facts(branch: _Branch, above: str, prefix: list[str], after: list[str]) -> Iterator[tuple[str, Fact]]:
    """Yield the facts below the key `above`. `prefix` and `after` have only the segments that remain below it."""
    wanted, *prefix_below = prefix or [""]
    first, *after_below = after or [""]
    candidates = branch.keys() & {wanted} if prefix_below else branch.keys()
    names = [name for name in candidates if name >= first and name.startswith(wanted)]
    # A heap sorts only as many names as the caller takes.
    heapify(names)
    while names:
        name = heappop(names)
        node = branch[name]
        if isinstance(node, _Branch):
            yield from _sorted_facts(node, f"{above}{name}.", prefix_below, after_below if name == first else [])
        elif name != first:
            yield above + name, node


def _to_json(node: _Branch | Fact | JsonValue) -> JsonValue:
    if isinstance(node, _Branch):
        return {name: _to_json(item) for name, item in node.items()}
    return copied(node.value if isinstance(node, Fact) else node)


def _with_value(value: JsonValue, parts: Sequence[str], new: JsonValue | Absent) -> JsonValue:
    """Return a copy of `value` in which the path `parts` is set to `new`, or deleted if that is `ABSENT`."""
    altered = dict(value) if isinstance(value, dict) else {}
    if len(parts) > 1:
        altered[parts[0]] = _with_value(altered.get(parts[0]), parts[1:], new)
    elif isinstance(new, Absent):
        del altered[parts[0]]
    else:
        altered[parts[0]] = new
    return altered

"""Find the state values that a step changed, by comparing two immutable trees that share unchanged branches."""

from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from wsaios.kernel.codec.json_value import JsonValue, same

Tree = dict[str, Any]
"""Nested values by name. A tree is never mutated: an update copies the changed path and shares the rest."""
_NONE: Final[Tree] = {}


class Changed(NamedTuple):
    """A key whose value changed. None represents an absent value."""

    key: str
    old: JsonValue
    new: JsonValue


def tree_of(facts: Iterable[tuple[str, JsonValue]]) -> Tree:
    """Build a tree from facts with dotted keys."""
    tree = _NONE
    for key, value in facts:
        tree = placed(tree, key, value)
    return tree


def placed(tree: Tree, key: str, value: JsonValue, *, gone: bool = False) -> Tree:
    """Return a tree with the subtree at `key` replaced by `value`, or removed if `gone` is true."""
    name, _, rest = key.partition(".")
    inside = tree.get(name)
    if gone and rest and not isinstance(inside, dict):
        return tree
    if rest:
        below: Any = placed(inside if isinstance(inside, dict) else _NONE, rest, value, gone=gone)
        gone = gone and not below
    else:
        below = value
    if gone:
        return {child_name: child for child_name, child in tree.items() if child_name != name}
    return {**tree, name: below}


def changed(old: Tree, new: Tree, pattern: str) -> Iterator[Changed]:
    """Yield the changes that match `pattern`: the value of an exact key, or each leaf under ``prefix*``."""
    if old is new:
        return
    if not pattern.endswith("*"):
        before = _at(old, pattern)
        after = _at(new, pattern)
        if not same(before, after):
            yield Changed(pattern, before, after)
        return
    prefix = pattern[:-1]
    yield from (change for change in _leaves(old, new, "", prefix) if change.key.startswith(prefix))


def _at(tree: Tree, key: str) -> JsonValue:
    node: Any = tree
    for name in key.split("."):
        if not isinstance(node, dict) or name not in node:
            return None
        node = node[name]
    value: JsonValue = node
    return value


def _leaves(old: Any, new: Any, path: str, prefix: str) -> Iterator[Changed]:
    """Yield the non-dict values that differ, visiting only the branches that can match `prefix`."""
    if old is new or not (path.startswith(prefix) or prefix.startswith(path)):
        return
    if not isinstance(old, dict) and not isinstance(new, dict):
        if not same(old, new):
            yield Changed(path, old, new)
        return
    if not isinstance(old, dict):
        if old is not None:
            yield Changed(path, old, None)
        old = _NONE
    if not isinstance(new, dict):
        if new is not None:
            yield Changed(path, None, new)
        new = _NONE
    for name in old | new:
        yield from _leaves(old.get(name), new.get(name), f"{path}.{name}" if path else name, prefix)

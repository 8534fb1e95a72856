"""Estimate what a JSON Schema costs to compile and to apply, because the validator has no limits of its own."""

from collections.abc import Iterator
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

MAX_PARTS: Final = 20_000
_REFERENCES: Final = ("$ref", "$dynamicRef", "$recursiveRef")
_DEFINITIONS: Final = ("$defs", "definitions")
_UNEVALUATED: Final = ("unevaluatedProperties", "unevaluatedItems")
_SPLITS_PATTERN: Final = ("(?=", "(?!", "(?<", "(?>", "\\b", "\\B", "\\k", *(f"\\{n}" for n in range(1, 10)))
_MAX_DOUBLINGS: Final = 20


class SchemaCost(NamedTuple):
    """The cost of one schema.

    Attributes:
        parts: Its objects, lists and list items once references are expanded. Counting stops above `MAX_PARTS`.
        linear: Whether checking a value takes at most `parts` steps for each of its bytes.
        automata: The number of automata that its regular expressions are compiled to, at most. Equal ones share them.
        unevaluated: Its ``unevaluated…`` keywords. The compiler expands the references again for each of them.
    """

    parts: int
    linear: bool
    automata: int
    unevaluated: int


def cost_of(schema: dict[str, Any]) -> SchemaCost:
    """Measure a schema, which need not be valid."""
    objects = list(_objects(schema))
    patterns = [part["pattern"] for part in objects if isinstance(part.get("pattern"), str)]
    patterns += [key for part in objects if isinstance(keys := part.get("patternProperties"), dict) for key in keys]
    automata = sum(1 + 2 * sum(map(pattern.count, _SPLITS_PATTERN)) for pattern in set(patterns))
    unevaluated = sum(key in part for part in objects for key in _UNEVALUATED)
    # An inner $id changes what the references below it mean.
    rebased = any(isinstance(part.get("$id", part.get("id")), str) for part in objects[1:])
    parts, finite = _expand(schema, follow=not rebased)
    return SchemaCost(parts, finite and not patterns and not unevaluated, automata, unevaluated)


def pointed_at(root: object, reference: str) -> object:
    """Return the part of a schema that a reference such as ``#/$defs/name`` names, or None."""
    if reference != "#" and not reference.startswith("#/"):
        return None
    target = root
    for step in unquote(reference).split("/")[1:]:
        target = target.get(step.replace("~1", "/").replace("~0", "~")) if isinstance(target, dict) else None
    return target


def _objects(schema: dict[str, Any]) -> Iterator[dict[str, Any]]:
    pending: list[Any] = [schema]
    while pending:
        part = pending.pop()
        if isinstance(part, dict):
            yield part
            pending += part.values()
        elif isinstance(part, list):
            pending += part


def _expand(root: dict[str, Any], *, follow: bool) -> tuple[int, bool]:
    """Count the parts of a schema with its references expanded, without following a reference in a cycle.

    Also return whether the count is exact. It is not if the schema is recursive, is too large, or has a reference that
    was not followed.
    """
    parts = 0
    is_recursive = False
    has_unfollowed = False
    ancestors: set[int] = set()
    # The stack replaces recursion, which a deep schema would exhaust. An object is on it twice: to enter, and to leave.
    pending: list[tuple[Any, bool]] = [(root, False)]
    while pending and parts <= MAX_PARTS:
        part, is_leaving = pending.pop()
        if is_leaving:
            ancestors.remove(id(part))
            continue
        parts += 1
        if isinstance(part, list):
            pending += ((element, False) for element in part)
        elif id(part) in ancestors:
            is_recursive = True
        elif isinstance(part, dict):
            ancestors.add(id(part))
            children = list(_children(part, root, follow=follow))
            has_unfollowed |= None in children
            pending.append((part, True))
            pending += ((child, False) for child in children)
    if has_unfollowed:
        return max(parts, _parts_with_unknown_references(root)), False
    return parts, not is_recursive and parts <= MAX_PARTS


def _children(part: dict[str, Any], root: dict[str, Any], *, follow: bool) -> Iterator[object]:
    """Yield the parts directly below an object. A reference yields its target, or None if it is not followed."""
    for key, value in part.items():
        if key in _REFERENCES and isinstance(value, str):
            yield pointed_at(root, value) if follow and key == "$ref" else None
        elif part is root and key in _DEFINITIONS:
            continue  # definitions count only where they are referred to
        elif isinstance(value, dict | list | bool):
            yield value


def _parts_with_unknown_references(root: dict[str, Any]) -> int:
    """Estimate the parts of a schema whose references cannot be followed. Every two of them can double the work."""
    objects = list(_objects(root))
    references = sum(key in part for part in objects for key in _REFERENCES)
    return len(objects) << min(references // 2, _MAX_DOUBLINGS)

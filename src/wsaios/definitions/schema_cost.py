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
    patterns = [each["pattern"] for each in objects if isinstance(each.get("pattern"), str)]
    patterns += [key for each in objects if isinstance(keys := each.get("patternProperties"), dict) for key in keys]
    automata = sum(1 + 2 * sum(map(pattern.count, _SPLITS_PATTERN)) for pattern in set(patterns))
    unevaluated = sum(key in each for each in objects for key in _UNEVALUATED)
    # An inner $id changes what the references below it mean.
    rebased = any(isinstance(each.get("$id", each.get("id")), str) for each in objects[1:])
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
    finite = True
    unknown = 0
    inside: set[int] = set()
    pending: list[tuple[Any, bool]] = [(root, False)]
    while pending and parts <= MAX_PARTS:
        part, leaving = pending.pop()
        if leaving:
            inside.remove(id(part))
            continue
        parts += 1
        if isinstance(part, list):
            pending += ((each, False) for each in part)
        elif id(part) in inside:
            finite = False
        elif isinstance(part, dict):
            inside.add(id(part))
            pending.append((part, True))
            for key, value in part.items():
                if key in _REFERENCES and isinstance(value, str):
                    target = pointed_at(root, value) if follow and key == "$ref" else None
                    unknown += target is None
                    pending.append((target, False))
                elif isinstance(value, dict | list | bool) and not (part is root and key in _DEFINITIONS):
                    pending.append((value, False))
    if unknown:
        # Each reference that was not followed can double the work.
        everything = list(_objects(root))
        references = sum(key in each for each in everything for key in _REFERENCES)
        return max(parts, len(everything) << min(references // 2, _MAX_DOUBLINGS)), False
    return parts, finite and parts <= MAX_PARTS

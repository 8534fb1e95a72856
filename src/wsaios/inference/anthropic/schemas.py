"""Reduce a JSON Schema to the part that Anthropic can enforce while it generates.

An object may then have only the keys that it lists, and limits such as ``maxLength`` move into the descriptions. A
schema that allows other keys is sent as an instruction in words.
"""

import json
from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from wsaios.inference.anthropic.rules import Rules

_KEPT: Final = frozenset({"type", "title", "description", "required", "$ref"})
_WITH_SCHEMAS: Final = frozenset({"properties", "$defs", "definitions"})
_FORMATS: Final = ("date-time", "time", "date", "duration", "email", "hostname", "uri", "ipv4", "ipv6", "uuid")
_IGNORED: Final = frozenset({"$schema", "$id", "$comment", "additionalProperties"})
_TYPES: Final = {str: "string", bool: "boolean", int: "integer", float: "number", type(None): "null"}
_SHAPES: Final = frozenset({"type", "anyOf", "allOf", "enum", "const", "$ref"})


class _Unenforceable(Exception):
    """Reducing the schema would forbid answers that it is meant to allow."""


class StrictSchemas:
    """Admits the schemas of one request while they stay within the model's limits. Without `rules` there are none."""

    def __init__(self, rules: Rules | None) -> None:
        self._rules = rules
        self._used = (0, 0, 0)

    def admit(self, reduced: dict[str, Any], *, is_tool: bool) -> bool:
        """Count a result of `enforceable`, and return True, if the model can enforce it beside the earlier ones."""
        if self._rules is None:
            return True
        nodes = list(_nodes(reduced))
        if self._rules.schemas is None or any(map(_mixes_keywords, nodes)) or not _has_plain_references(reduced):
            return False
        tools, optional, unions = self._used
        for node in nodes:
            for name, child in node.get("properties", {}).items():
                optional += name not in (node.get("required") or ())
                unions += "anyOf" in child or isinstance(child.get("type"), list)
        used = (tools + is_tool, optional, unions)
        if any(count > limit for count, limit in zip(used, self._rules.schemas, strict=True)):
            return False
        self._used = used
        return True


def _nodes(node: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield a reduced schema and all schemas in it."""
    yield node
    named = (child for key in _WITH_SCHEMAS for child in node.get(key, {}).values())
    for child in (*named, *node.get("anyOf", ()), *node.get("allOf", ()), *filter(None, [node.get("items")])):
        yield from _nodes(child)


def _mixes_keywords(node: dict[str, Any]) -> bool:
    """Return whether a schema combines ``anyOf`` or ``allOf`` with others in a way that the API refuses."""
    joined = node.get("allOf", ())
    nested = len(joined) > 1 and any(branch.keys() & {"$ref", "anyOf", "allOf"} for branch in joined)
    return nested or ("anyOf" in node and bool(node.keys() & {"type", "properties"}))


def _has_plain_references(schema: dict[str, Any]) -> bool:
    """Return whether all references lead to definitions, and none of those is recursive."""
    named = {
        f"#/{key}/{name}": definition
        for key in ("$defs", "definitions")
        for name, definition in schema.get(key, {}).items()
    }
    graph = {
        name: {str(one["$ref"]) for one in _nodes(definition) if "$ref" in one} for name, definition in named.items()
    }
    try:
        TopologicalSorter(graph).prepare()
    except CycleError:
        return False
    return all(str(node["$ref"]) in named for node in _nodes(schema) if "$ref" in node)


def enforceable(schema: object) -> dict[str, Any] | None:
    """Return the schema with closed objects, and with other constraints, such as lengths, moved into descriptions.

    Returns None if that would change its meaning, as for an object whose keys are not listed.
    """
    try:
        return _reduced(schema)
    except _Unenforceable, RecursionError:
        return None


def _reduced(node: object) -> dict[str, Any]:
    if not isinstance(node, dict):
        raise _Unenforceable
    reduced: dict[str, Any] = {}
    described = {}
    for key, value in node.items():
        if key in _WITH_SCHEMAS and isinstance(value, dict):
            reduced[key] = {name: _reduced(child) for name, child in value.items()}
        elif key in {"anyOf", "oneOf", "allOf"} and isinstance(value, list):
            reduced["allOf" if key == "allOf" else "anyOf"] = [_reduced(branch) for branch in value]
        elif key == "items":
            reduced[key] = _reduced(value)
        elif _is_supported(key, value):
            reduced[key] = value
        elif key not in _IGNORED:
            described[key] = value
    if not _SHAPES & reduced.keys() or "prefixItems" in node:
        raise _Unenforceable
    if described:
        reduced["description"] = f"{node.get('description', '')} {json.dumps(described, ensure_ascii=False)}".lstrip()
    return _closed(node, _with_one_type_per_enum(reduced))


def _with_one_type_per_enum(node: dict[str, Any]) -> dict[str, Any]:
    """Split an ``enum`` with several types into alternatives. The API compares each value with one type only."""
    kinds = node.get("type")
    values = node.get("enum", [node["const"]] if "const" in node else [])
    if not (values and kinds and (isinstance(kinds, list) or None in values)) or "anyOf" in node:
        return node
    kinds = kinds if isinstance(kinds, list) else [kinds]
    by_kind: dict[str, list[object]] = {}
    for value in values:
        kind = "number" if type(value) is int and "number" in kinds else _TYPES.get(type(value), "")
        if kind in kinds:
            by_kind.setdefault(kind, []).append(value)
    if not by_kind or "object" in kinds:
        raise _Unenforceable
    choices = [{"type": kind} if kind == "null" else {"type": kind, "enum": own} for kind, own in by_kind.items()]
    others = {key: value for key, value in node.items() if key not in {"type", "enum", "const", "format"}}
    return others | ({"anyOf": choices} if len(choices) > 1 else choices[0])


def _closed(node: dict[str, Any], reduced: dict[str, Any]) -> dict[str, Any]:
    """Forbid further keys, if the schema describes an object."""
    kinds = node.get("type")
    if "object" not in (kinds if isinstance(kinds, list) else [kinds]):
        return reduced
    if _has_unlisted_keys(node):
        raise _Unenforceable
    return reduced | {"properties": reduced.get("properties", {}), "additionalProperties": False}


def _is_supported(key: str, value: Any) -> bool:
    match key:
        case "enum":
            return isinstance(value, list) and not any(isinstance(member, dict | list) for member in value)
        case "const":
            return not isinstance(value, dict | list)
        case "format":
            return value in _FORMATS
        case "minItems":
            return value in (0, 1)
    return key in _KEPT


def _has_unlisted_keys(node: dict[str, Any]) -> bool:
    listed = node.get("properties") or {}
    others = node.get("additionalProperties")
    if others not in (None, False) or "patternProperties" in node or "allOf" in node:
        return True
    return (not listed and others is None) or any(name not in listed for name in node.get("required") or ())

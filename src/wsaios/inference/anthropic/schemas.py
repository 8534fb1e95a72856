"""Reduce a JSON Schema to the part that Anthropic can enforce while it generates."""

import json
from typing import Any, Final

_KEPT: Final = frozenset({"type", "title", "description", "required", "$ref"})
_WITH_SCHEMAS: Final = frozenset({"properties", "$defs", "definitions"})
_FORMATS: Final = ("date-time", "time", "date", "duration", "email", "hostname", "uri", "ipv4", "ipv6", "uuid")
_IGNORED: Final = frozenset({"$schema", "$id", "$comment", "additionalProperties"})
_SHAPES: Final = frozenset({"type", "anyOf", "allOf", "enum", "const", "$ref"})


class _Unenforceable(Exception):
    """Reducing the schema would forbid answers that it is meant to allow."""


def enforceable(schema: object) -> dict[str, Any] | None:
    """Return the schema with closed objects, and with other constraints, such as lengths, moved into descriptions.

    Returns None if that would change its meaning, as for an object whose keys are not listed.
    """
    try:
        return _reduced(schema)
    except (_Unenforceable, RecursionError):
        return None


def _reduced(node: object) -> dict[str, Any]:
    if not isinstance(node, dict):
        raise _Unenforceable
    reduced: dict[str, Any] = {}
    described = {}
    for key, value in node.items():
        if key in _WITH_SCHEMAS and isinstance(value, dict):
            reduced[key] = {name: _reduced(each) for name, each in value.items()}
        elif key in {"anyOf", "oneOf", "allOf"} and isinstance(value, list):
            reduced["allOf" if key == "allOf" else "anyOf"] = [_reduced(each) for each in value]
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
    return _closed(node, reduced)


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
            return isinstance(value, list) and not any(isinstance(each, dict | list) for each in value)
        case "const":
            return not isinstance(value, dict | list)
        case "format":
            return value in _FORMATS
        case "minItems":
            return value in (0, 1)
    return key in _KEPT


def _has_unlisted_keys(node: dict[str, Any]) -> bool:
    listed, others = node.get("properties") or {}, node.get("additionalProperties")
    if others not in (None, False) or "patternProperties" in node or "allOf" in node:
        return True
    return (not listed and others is None) or any(name not in listed for name in node.get("required") or ())

"""The ``response_format`` parameters that ask a server for a JSON Schema."""

from typing import Any


def response_formats(schema: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the parameters to try, from the most exact to none at all."""
    exact = {"name": "result", "schema": schema, "strict": _is_strict(schema)}
    formats: list[dict[str, Any]] = [{"type": "json_schema", "json_schema": exact}]
    if schema.get("type") == "object":
        formats.append({"type": "json_object"})
    return [*({"response_format": each} for each in formats), {}]


def _is_strict(node: object) -> bool:
    """Return whether every object requires all its properties and allows no others, as OpenAI's strict mode demands."""
    if isinstance(node, list):
        return all(map(_is_strict, node))
    if not isinstance(node, dict):
        return True
    properties, required = node.get("properties", {}), node.get("required", [])
    if node.get("type") == "object" and not (
        node.get("additionalProperties") is False
        and isinstance(properties, dict)
        and isinstance(required, list)
        and all(name in required for name in properties)
    ):
        return False
    return all(map(_is_strict, node.values()))

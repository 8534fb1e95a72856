"""The ``response_format`` parameters that ask a server for a JSON Schema.

If a server rejects the exact schema, the request falls back to ``json_object``, and then to no format.

An enforced label looks like ``{"label": "positive"}``, and takes about 20 tokens. Under a lower token limit, the model
is asked for the bare label, which OpenAI can't enforce.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final

from wsaios.definitions.json_schema import WRAPPER_KEY
from wsaios.definitions.labels import LABEL_KEY, LABELS_KEY, is_multi_label, labels_in
from wsaios.definitions.model_inputs import TOKEN_LIMITS

_OBJECT_TOKENS: Final = 16
"""The tokens of an object around a label, with the line breaks and the indentation that models add."""
_AT_ROOT: Final = ("$defs", "definitions", "$schema", "$id")


def response_formats(schema: dict[str, Any], params: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return the parameters to try, from the most exact to none at all. `params` are the request's others.

    Some servers take only an object at the root, so any other schema is also offered as the only field of one.
    """
    if (labels := labels_in(schema)) is not None:
        choice = {"type": "string", "enum": list(labels)}
        if is_multi_label(schema):
            formats = [_exact(_wrapped({"type": "array", "items": choice}, LABELS_KEY))]
        else:
            formats = [_exact(_wrapped(choice, LABEL_KEY) if _has_room_for_object(labels, params) else choice)]
    elif schema.get("type") == "object":
        formats = [_exact(schema), {"type": "json_object"}]
    else:
        formats = [_exact(schema), _exact(_wrapped(schema, WRAPPER_KEY))]
    return [*({"response_format": response_format} for response_format in formats), {}]


def _has_room_for_object(labels: Iterable[str], params: Mapping[str, Any]) -> bool:
    """Return whether the token limit allows an object around the label. A user may have set it for the label alone."""
    needed = _OBJECT_TOKENS + max(len(label.encode()) for label in labels) // 2
    return all(params[name] >= needed for name in TOKEN_LIMITS if type(params.get(name)) is int)


def _exact(schema: dict[str, Any]) -> dict[str, Any]:
    return {"type": "json_schema", "json_schema": {"name": "result", "schema": schema, "strict": is_strict(schema)}}


def _wrapped(schema: dict[str, Any], key: str) -> dict[str, Any]:
    inner = _moved(schema, f"#/properties/{key}")
    outer = {name: inner.pop(name) for name in _AT_ROOT if name in inner}
    return {"type": "object", "properties": {key: inner}, "required": [key], "additionalProperties": False, **outer}


def _moved(node: Any, root: str) -> Any:
    """Return a copy of a schema whose references work when it stands at `root`, and its definitions at the top."""
    if isinstance(node, list):
        return [_moved(child, root) for child in node]
    if not isinstance(node, dict):
        return node
    copy = {name: _moved(child, root) for name, child in node.items()}
    if isinstance(reference := copy.get("$ref"), str):
        start, _, path = reference.partition("/")
        section = path.partition("/")[0]
        if start == "#" and section not in _AT_ROOT:
            copy["$ref"] = root + reference[1:]
    return copy


def is_strict(node: object) -> bool:
    """Return whether every object requires all its properties and allows no others, as OpenAI's strict mode demands."""
    if isinstance(node, list):
        return all(map(is_strict, node))
    if not isinstance(node, dict):
        return True
    properties = node.get("properties", {})
    required = node.get("required", [])
    if node.get("type") == "object" and not (
        node.get("additionalProperties") is False
        and isinstance(properties, dict)
        and isinstance(required, list)
        and all(name in required for name in properties)
    ):
        return False
    return all(map(is_strict, node.values()))

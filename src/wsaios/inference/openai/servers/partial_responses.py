"""What the Responses API of llama.cpp and of Ollama silently leaves out of a request.

Each function takes a body that `check_body` has accepted.
"""

from typing import Any

from wsaios.inference.formats.responses_api.messages import item_type


def is_incomplete_on_llama_cpp(body: dict[str, Any]) -> bool:
    """Return whether llama.cpp would lose a format, or a tool that is no plain function and that chat can carry."""
    has_tool = any(tool.get("type") in ("custom", "namespace") for tool in body.get("tools") or ())
    has_call = any(item_type(item) == "custom_tool_call" for item in _items(body))
    return has_tool or has_call or _format_type(body) in ("json_object", "json_schema")


def is_incomplete_on_ollama(body: dict[str, Any]) -> bool:
    """Return whether a request asks for JSON without a schema, which Ollama does only in a chat."""
    return _format_type(body) == "json_object"


def with_developer_as_system(body: dict[str, Any]) -> dict[str, Any]:
    """Return a request without the role ``developer``, whose messages most of Ollama's templates leave out."""
    if not isinstance(body["input"], list):
        return body
    items = [item | {"role": "system"} if item.get("role") == "developer" else item for item in body["input"]]
    return body | {"input": items}


def _items(body: dict[str, Any]) -> list[dict[str, Any]]:
    return body["input"] if isinstance(body["input"], list) else []


def _format_type(body: dict[str, Any]) -> object:
    wanted = (body.get("text") or {}).get("format")
    return wanted.get("type") if isinstance(wanted, dict) else None

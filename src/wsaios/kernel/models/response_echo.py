"""The fields in which an answer of the Responses API repeats the content of its request."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

_DEFAULTS: Final[dict[str, Any]] = {
    "instructions": None,
    "metadata": {},
    "text": {"format": {"type": "text"}},
    "tool_choice": "auto",
    "tools": [],
}
"""What a response has if its request leaves the field out."""
_ECHOED: Final = (*_DEFAULTS, "input", "prompt", "prompt_cache_key", "safety_identifier", "user")
_decode_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


def without_echo(response: Mapping[str, Any]) -> dict[str, Any]:
    """Return a response without the fields that repeat its request."""
    return {name: value for name, value in response.items() if name not in _ECHOED}


def with_echo(response: bytes, request: Mapping[str, Any]) -> bytes:
    """Return the JSON of a response with the fields that `without_echo` has removed, taken from its request."""
    echo = _DEFAULTS | {name: request[name] for name in _ECHOED if name != "input" and request.get(name) is not None}
    if isinstance(echo["text"], dict):
        echo["text"] = _DEFAULTS["text"] | echo["text"]
    return msgspec.json.encode(echo | _decode_fields(response))

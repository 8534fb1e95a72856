"""Estimate the input tokens of a translated request, without a tokenizer and without a call."""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from wsaios.definitions.model_inputs import estimate_text_tokens, estimate_tokens
from wsaios.kernel.ports.model import ModelInput

_ATTACHMENT_TOKENS: Final = 1_600
"""About what Claude counts for a large image or a page."""
_SCHEMA_FIELDS: Final = ("tools", "response_format", "output_config")
_NOT_READ: Final = frozenset({"role", "type", "id", "tool_use_id", "tool_call_id", "signature", "cache_control"})
_ATTACHMENT_TYPES: Final = ("image_url", "file", "base64", "url")
"""Those of chat's parts, and of the sources of Anthropic's blocks."""


def estimate_request(body: dict[str, Any]) -> int:
    """Estimate the tokens of the messages, the tools and the schema. An image or a PDF counts as a fixed number."""
    pieces = [list(_pieces(message)) for message in body["messages"]]
    messages = [{"content": "\n".join(filter(None, texts))} for texts in pieces]
    attachments = sum(texts.count(None) for texts in pieces)
    schemas = "".join(msgspec.json.encode(body[name]).decode() for name in _SCHEMA_FIELDS if name in body)
    return estimate_tokens(ModelInput(messages)) + estimate_text_tokens(schemas) + attachments * _ATTACHMENT_TOKENS


def _pieces(value: object) -> Iterator[str | None]:
    """Yield the texts that a model reads in a message, and None for each attachment."""
    if isinstance(value, str):
        yield value
    elif isinstance(value, list):
        for element in value:
            yield from _pieces(element)
    elif isinstance(value, dict) and value.get("type") in _ATTACHMENT_TYPES:
        yield None
    elif isinstance(value, dict):
        yield from _pieces([member for name, member in value.items() if name not in _NOT_READ])

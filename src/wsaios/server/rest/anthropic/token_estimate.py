"""Estimate the input tokens of a translated request, without a tokenizer and without a call."""

from typing import Any, Final

import msgspec

from wsaios.definitions.model_inputs import estimate_text_tokens, estimate_tokens
from wsaios.inference.serving.estimates import texts_read
from wsaios.kernel.ports.model import ModelInput

_ATTACHMENT_TOKENS: Final = 1_600
"""About what Claude counts for a large image or a page."""
_SCHEMA_FIELDS: Final = ("tools", "response_format", "output_config")


def estimate_request(body: dict[str, Any]) -> int:
    """Estimate the tokens of the messages, the tools and the schema. An image or a PDF counts as a fixed number."""
    pieces = [list(texts_read(message)) for message in body["messages"]]
    messages = [{"content": "\n".join(filter(None, texts))} for texts in pieces]
    attachments = sum(texts.count(None) for texts in pieces)
    schemas = "".join(msgspec.json.encode(body[name]).decode() for name in _SCHEMA_FIELDS if name in body)
    return estimate_tokens(ModelInput(messages)) + estimate_text_tokens(schemas) + attachments * _ATTACHMENT_TOKENS

"""Turn a conversation into the text that a local model reads.

The role ``developer`` counts as ``system``. A model without a chat template gets the messages as plain text to
continue, and so does one with ``api = "completions"``.
"""

import json
from typing import Any

from wsaios.inference.errors import InvalidRequest
from wsaios.inference.huggingface.params import ResponseFormat
from wsaios.kernel.ports.model import ModelInput


def text_messages(given: ModelInput, wanted: ResponseFormat | None = None) -> list[dict[str, Any]]:
    """Return the messages with a string as each content, and with ``system`` for the role ``developer``.

    Raises:
        InvalidRequest: a message has content that is not text.
    """
    messages = [
        {
            **message,
            "role": "system" if message["role"] == "developer" else message["role"],
            "content": _text_of(message),
        }
        for message in given.messages
    ]
    messages[-1]["content"] += _instruction(wanted)
    return messages


def render_chat(tokenizer: Any, messages: list[dict[str, Any]], variables: dict[str, Any]) -> str:
    """Apply the model's chat template. Raises `InvalidRequest` if it skips a message, as some do for unknown roles."""

    def render(conversation: list[dict[str, Any]]) -> str:
        arguments = {"add_generation_prompt": True, **variables, "tokenize": False}
        return str(tokenizer.apply_chat_template(conversation, **arguments))

    text = render(messages)
    for at, message in enumerate(messages):
        if message["role"] == "assistant" or message["content"].strip() in text:
            continue
        # A template may also escape or shorten a text, so see whether another one makes a difference.
        if render([*messages[:at], {**message, "content": "?"}, *messages[at + 1 :]]) == text:
            raise InvalidRequest(f"the model's chat template skips message {at + 1}, whose role is {message['role']!r}")
    return text


def _text_of(message: dict[str, Any]) -> str:
    content = message.get("content")
    if isinstance(content, list) and any(isinstance(part, dict) and "text" not in part for part in content):
        raise InvalidRequest("a local model reads only text, but a message has another kind of content")
    return ModelInput([message]).text


def _instruction(wanted: ResponseFormat | None) -> str:
    """Return the text that asks for JSON. Decoding is not constrained, so the answer may still be something else."""
    if wanted is None or wanted.type == "text":
        return ""
    schema = wanted.json_schema.get("schema")
    shape = f" that matches this schema: {json.dumps(schema, ensure_ascii=False)}" if schema else "."
    return f"\n\nAnswer only with JSON{shape}"

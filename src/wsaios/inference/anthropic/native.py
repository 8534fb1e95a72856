"""Read a chat request that has Anthropic's own format, and add Anthropic's own events to the chunks of its answer."""

from typing import Any

import msgspec

from wsaios.inference.anthropic.messages import Block, inlined
from wsaios.inference.endpoints.api_key import ApiKey
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.native_messages import NATIVE_EVENTS


class _Turn(msgspec.Struct):
    role: str
    content: str | list[Block]


def native_conversation(messages: object) -> tuple[list[Block], list[dict[str, Any]]]:
    """Return what `conversation_of` does, for messages that need no translation. Raises `InvalidRequest`."""
    try:
        given = msgspec.convert(messages, list[_Turn])
    except msgspec.ValidationError as error:
        raise InvalidRequest(f"the messages are not in Anthropic's format: {error}") from None
    system: list[Block] = []
    turns: list[dict[str, Any]] = []
    for turn in given:
        content = [{"type": "text", "text": turn.content}] if isinstance(turn.content, str) else turn.content
        if not all(isinstance(block.get("type"), str) for block in content):
            raise InvalidRequest("the messages are not in Anthropic's format: a block has no type")
        blocks = [inlined(block) for block in content]
        if turn.role == "system":
            system += blocks
        else:
            turns.append({"role": turn.role, "content": blocks})
    if not turns:
        raise InvalidRequest("Anthropic needs at least one message that is not a system message")
    return system, turns


class NativeEvents:
    """Carries the events of one stream. An ending of a text that may be the start of the API key is held back."""

    def __init__(self, key: ApiKey) -> None:
        self._key = key
        self._held = ""

    def chunk_with(self, event: dict[str, Any], chunk: dict[str, Any] | None) -> dict[str, Any] | None:
        """Return an event's chunk with the event in it. The gateway sends pings and the last event itself."""
        if event.get("type") in {"ping", "message_stop"}:
            return chunk
        chunk = chunk or {"choices": [{"index": 0, "delta": {}}]}
        chunk["choices"][0]["delta"][NATIVE_EVENTS] = msgspec.json.encode(self._redacted(event)).decode()
        return chunk

    def _redacted(self, event: dict[str, Any]) -> list[dict[str, Any]]:
        match event:
            case {"delta": {"type": "text_delta", "text": str(piece)} as delta}:
                text, self._held = self._key.split(self._held + piece)
                return [event | {"delta": delta | {"text": text}}] if text else []
            case {"type": "content_block_stop"} if self._held:
                rest = {"type": "content_block_delta", "delta": {"type": "text_delta", "text": self._held}}
                self._held = ""
                return [event | rest, event]
        return [event]

"""Build the chunks of a streamed OpenAI response: from pieces of text, a provider's chunks, or a whole response."""

from collections import defaultdict
from collections.abc import Callable
from typing import Any

from wsaios.inference.formats.requests import CHAT, RESPONSES
from wsaios.inference.formats.responses_api.events import EventWriter


def stream_writer(
    emit: Callable[[dict[str, Any]], None], url: str, body: dict[str, Any], *, model: str, unique: str, created_s: int
) -> ChunkWriter | EventWriter:
    """Return the writer for the stream of a request to `url`. `emit` must encode each chunk at once."""
    if url == RESPONSES:
        return EventWriter(emit, body, model=model, unique=unique, created_s=created_s)
    return ChunkWriter(emit, url, body, model=model, unique=unique, created_s=created_s)


class ChunkWriter:
    """Passes the chunks of one response to `emit`. They share their id, time and model.

    `unique` goes into the id. `body` is the request, whose ``stream_options`` may ask for a last chunk with the usage.
    """

    response = None
    """A chat stream leaves no whole response."""

    def __init__(
        self,
        emit: Callable[[dict[str, Any]], None],
        url: str,
        body: dict[str, Any],
        *,
        model: str,
        unique: str,
        created_s: int,
    ) -> None:
        self._emit = emit
        self._chat = url == CHAT
        options = body.get("stream_options")
        self._with_usage = isinstance(options, dict) and bool(options.get("include_usage"))
        self._shared: dict[str, Any] = {
            "id": f"{'chatcmpl' if self._chat else 'cmpl'}-{unique}",
            "object": "chat.completion.chunk" if self._chat else "text_completion",
            "created": created_s,
            "model": model,
        }
        self._written = defaultdict[int, int](int)
        self._begun: set[int] = set()
        self._usage: Any = None

    def text(self, index: int, text: str) -> None:
        """Write the next piece of a choice."""
        self._begin(index)
        self._written[index] += len(text)
        if text:
            self._choice(index, {"delta": {"content": text}} if self._chat else {"text": text})

    def relay(self, chunk: dict[str, Any]) -> None:
        """Write a provider's chunk, or its whole response if it did not stream. Its usage is kept for the end."""
        self._usage = chunk.get("usage") or self._usage
        choices = chunk.get("choices") or []
        for choice in choices:
            if "message" in choice and "delta" not in choice:
                self._complete(choices)
                return
        for at, choice in enumerate(choices):
            # A last chunk may have the whole message again.
            self._written[choice.get("index", at)] += len((choice.get("delta") or {}).get("content") or "")
        if choices:
            self._write(chunk)

    def finish(self, response: dict[str, Any]) -> None:
        """Write what has not been written of the whole response, which is empty after `relay`, and any usage."""
        self._complete(response.get("choices") or [])
        if self._with_usage and (usage := response.get("usage") or self._usage):
            self._emit({**self._shared, "choices": [], "usage": usage})

    def _complete(self, choices: list[dict[str, Any]]) -> None:
        for at, choice in enumerate(choices):
            index = choice.get("index", at)
            message = {name: field for name, field in (choice.get("message") or {}).items() if field and name != "role"}
            if isinstance(message.get("content"), str | None):
                self.text(index, (message.pop("content", "") or choice.get("text") or "")[self._written[index] :])
            if "tool_calls" in message:
                message["tool_calls"] = [{"index": n, **call} for n, call in enumerate(message["tool_calls"])]
            if message:
                self._begin(index)
                self._choice(index, {"delta": message})
            last = {"finish_reason": choice.get("finish_reason") or "stop", "logprobs": choice.get("logprobs")}
            self._choice(index, {**last, "delta": {}} if self._chat else {**last, "text": ""})

    def _begin(self, index: int) -> None:
        if self._chat and index not in self._begun:
            self._begun.add(index)
            self._choice(index, {"delta": {"role": "assistant", "content": ""}})

    def _choice(self, index: int, fields: dict[str, Any]) -> None:
        self._write({"choices": [{"index": index, "logprobs": None, "finish_reason": None, **fields}]})

    def _write(self, chunk: dict[str, Any]) -> None:
        written = chunk | self._shared
        if self._with_usage:
            written["usage"] = None
        else:
            written.pop("usage", None)
        self._emit(written)

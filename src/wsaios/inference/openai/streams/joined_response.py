"""Join the chunks of a stream into the response that the same request would get unstreamed."""

from typing import Any, Final

from wsaios.inference.formats.deltas import has_content
from wsaios.inference.openai.answers import piece_of
from wsaios.inference.openai.streams.streamed_answer import StreamedAnswer
from wsaios.kernel.ports.model import ModelOutput

_JOINED_BY_ANSWER: Final = frozenset({"role", "content", "tool_calls"})
_ONLY_IN_CHUNKS: Final = frozenset({"obfuscation"})
_TAKEN_FROM_CHOICE: Final = frozenset({"delta", "message", "text", "usage"})
_REPEATED_IN_DELTAS: Final = frozenset({"name", "channel"})
_TEXT_FIELD_BY_DETAIL: Final = {"reasoning.text": "text", "reasoning.summary": "summary"}


class JoinedResponse:
    """Collects the chunks of one choice. It keeps a provider's own fields too, such as Claude's signed thinking."""

    def __init__(self, answer: StreamedAnswer) -> None:
        self.answer = answer
        self._whole: dict[str, Any] | None = None
        self._fields: dict[str, Any] = {}
        self._choice: dict[str, Any] = {}
        self._message: dict[str, Any] = {}

    def add(self, event: dict[str, Any]) -> ModelOutput:
        """Take the next chunk, and return its piece of the answer."""
        chunk = self.answer.without_repeats(event)
        piece = piece_of(chunk)
        self.answer.add(piece)
        self._whole = event if not self._fields and _is_whole(event) else None
        self._fields |= _filled(chunk, _ONLY_IN_CHUNKS)
        choice = (chunk.get("choices") or [{}])[0]
        self._choice |= _filled(choice, _TAKEN_FROM_CHOICE)
        if choice.get("usage") and not chunk.get("usage"):
            self._fields["usage"] = choice["usage"]
        for name, value in _filled(choice.get("message") or {}, _JOINED_BY_ANSWER).items():
            earlier = None if name in _REPEATED_IN_DELTAS else self._message.get(name)
            continues = isinstance(value, str | list) and type(earlier) is type(value)
            self._message[name] = earlier + value if continues else value
        return piece

    def document(self, *, is_chat: bool) -> dict[str, Any]:
        """Return the response of the chat API, or else of the completions API."""
        if self._whole is not None:
            return self._whole
        output = self.answer.output()
        choice = self._choice | {"index": 0, "logprobs": output.logprobs, "finish_reason": output.finish_reason}
        if not is_chat:
            return self._fields | {"choices": [choice | {"text": output.value}]}
        message = {"role": "assistant", "content": output.value, "refusal": None, **self._message}
        if output.tool_calls:
            message |= {"content": output.value or None, "tool_calls": output.tool_calls}
        if output.thinking and "reasoning" not in message:
            message["reasoning_content"] = output.thinking
        if isinstance(details := message.get("reasoning_details"), list):
            message["reasoning_details"] = _joined_details(details)
        return self._fields | {"object": "chat.completion", "choices": [choice | {"message": message}]}


def _is_whole(event: dict[str, Any]) -> bool:
    """Return whether an event is an ordinary response, as from a server that ignores ``stream``."""
    choice = (event.get("choices") or [{}])[0]
    return bool(choice.get("message")) and not has_content(choice.get("delta"))


def _filled(fields: dict[str, Any], skipped: frozenset[str] = frozenset()) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value and name not in skipped}


def _joined_details(fragments: list[Any]) -> list[Any]:
    """Join OpenRouter's fragments of reasoning. The next turn is rejected unless each signature has its whole text."""
    blocks: list[Any] = []
    for fragment in fragments:
        if blocks and (field := _continued_field(blocks[-1], fragment)):
            text = f"{blocks[-1].get(field) or ''}{fragment.get(field) or ''}"
            blocks[-1] = blocks[-1] | _filled(fragment) | {field: text}
        else:
            blocks.append(fragment)
    return blocks


def _continued_field(block: object, fragment: object) -> str | None:
    """Return the field whose text a fragment continues, or None if it starts a block. A signature ends a block."""
    if not (isinstance(block, dict) and isinstance(fragment, dict)) or block.get("signature"):
        return None
    is_same_block = all(block.get(name) == fragment.get(name) for name in ("type", "index"))
    return _TEXT_FIELD_BY_DETAIL.get(str(block.get("type"))) if is_same_block else None

"""Build a message of the Messages API, and the events of its stream, from a chat response or its chunks.

A tool call is omitted if the token limit cut it off. If the model's arguments aren't a JSON object, an unstreamed
request gets status 502. A stream has the call with the input ``{"INVALID_JSON": TEXT}``, so that the agent can reject
it. If the tool is unknown or has no required arguments, the agent might run that call anyway, so the stream ends with
an error instead.

``stop_reason`` is only ``stop_sequence`` if the server reports the sequence, as vLLM and SGLang do.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from wsaios.inference.formats.deltas import NewParts, has_content
from wsaios.inference.formats.endings import Ending, ending_of_reason, worst_reason
from wsaios.inference.messages_api.events import Event, block_events, ending_events, start_event
from wsaios.inference.messages_api.turns import UNSIGNED, Block
from wsaios.inference.openai.token_counts import counted
from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.codec.json_text import as_text
from wsaios.kernel.models.thinking import ThinkingSplitter
from wsaios.kernel.ports.model import UnusableAnswer

_STOP_REASONS: Final = {
    Ending.WHOLE: "end_turn",
    Ending.TOOL_CALL: "end_turn",
    Ending.UNKNOWN: "max_tokens",
    Ending.CUT_OFF: "max_tokens",
    Ending.REFUSED: "refusal",
}
"""For an answer without tool calls. One that ended for an unknown reason must not pass for a whole one."""
_THINKING_FIELDS: Final = ("reasoning_content", "reasoning")
_MATCHED_STOP_FIELDS: Final = ("stop_reason", "matched_stop")
"""Where vLLM and SGLang name the stop sequence that ended an answer. Chat itself has no such field."""
_INVALID_JSON: Final = "INVALID_JSON"
"""The only argument of a call that was not a JSON object. It holds what the model wrote."""


@dataclass
class _ToolCall:
    id: str
    name: str = ""
    arguments: list[str] = field(default_factory=list)


class TranslatedAnswer:
    """The answer to one chat `request`. `unique` goes into its ids. Its methods raise `UnusableAnswer`.

    Tool calls are held until the end, because their pieces may alternate, and blocks must follow each other.
    `on_end` gets the message's stop reason.

    Attributes:
        message: The whole message, after `end`.
    """

    def __init__(self, request: dict[str, Any], unique: str, on_end: Callable[[str], None], *, streamed: bool) -> None:
        self.message: dict[str, Any] = {
            "id": f"msg_{unique}",
            "type": "message",
            "role": "assistant",
            "model": request["model"],
            "content": [],
            "stop_reason": None,
            "stop_sequence": None,
            "usage": _usage_of({}),
        }
        self._unique = unique
        self._stop_sequences = request.get("stop", ())
        self._schemas = {tool["function"]["name"]: tool["function"]["parameters"] for tool in request.get("tools", ())}
        self._streamed = streamed
        self._on_end = on_end
        self._events = [start_event(self.message)]
        self._new_parts = NewParts()
        self._splitter = ThinkingSplitter()
        self._open_block: Block | None = None
        self._pieces: list[str] = []
        self._thinking_field = _THINKING_FIELDS[0]
        self._calls: list[_ToolCall] = []
        self._call_by_index: dict[object, _ToolCall] = {}
        self._finish_reason: str | None = None

    def add(self, chunk: dict[str, Any]) -> list[Event]:
        """Read a chunk or a whole response, and return the events that it adds."""
        try:
            if usage := chunk.get("usage"):
                self.message["usage"] = _usage_of(usage)
            if choices := chunk.get("choices"):
                self._add_choice(choices[0])
        except AttributeError, LookupError, TypeError:
            raise UnusableAnswer("the response is not in the OpenAI format: a field has a wrong type") from None
        return self._take_events()

    def end(self) -> list[Event]:
        """Return the last events."""
        ending = ending_of_reason(self._finish_reason)
        if ending == Ending.BROKEN_OFF:
            raise UnusableAnswer(f"the provider broke off the answer, with the reason {self._finish_reason!r:.80}")
        self._add_texts(*self._splitter.end())
        self._close_block()
        is_whole = ending <= Ending.TOOL_CALL
        for call in self._calls:
            self._add_tool_use(call, is_whole=is_whole)
        if is_whole and self._calls:
            self.message |= {"stop_reason": "tool_use", "stop_sequence": None}
        elif is_whole and self.message["stop_sequence"] is not None:
            self.message["stop_reason"] = "stop_sequence"
        else:
            self.message |= {"stop_reason": _STOP_REASONS[ending], "stop_sequence": None}
        self._on_end(self.message["stop_reason"])
        return self._take_events() + ending_events(self.message)

    def _take_events(self) -> list[Event]:
        events = self._events
        self._events = []
        return events

    def _add_choice(self, choice: dict[str, Any]) -> None:
        self._finish_reason = worst_reason((self._finish_reason, choice.get("finish_reason")))
        if choice.get("error"):
            self._finish_reason = "error"
        for name in _MATCHED_STOP_FIELDS:
            if choice.get(name) in self._stop_sequences:
                self.message["stop_sequence"] = choice[name]
        delta = self._new_parts.of(choice) or {}
        if thinking_field := next((name for name in _THINKING_FIELDS if delta.get(name)), None):
            self._thinking_field = thinking_field
            self._add_text("thinking", delta[thinking_field])
        content = delta.get("content") or ""
        if isinstance(content, list):
            content = "".join(part["text"] for part in content if part.get("type") == "text")
        self._add_texts(*self._splitter.add(content))
        if refusal := delta.get("refusal"):
            self._finish_reason = worst_reason((self._finish_reason, "refusal"))
            self._add_text("text", refusal)
        for at, piece in enumerate(delta.get("tool_calls") or ()):
            if has_content(piece):
                # In a whole message each entry is a call, whatever its index says.
                self._add_call(piece.get("index", at) if delta is choice.get("delta") else at, piece)

    def _add_texts(self, thinking: str, text: str) -> None:
        self._add_text("thinking", thinking)
        self._add_text("text", text)

    def _add_text(self, kind: str, text: object) -> None:
        """Append to the block of this type, and begin it if necessary."""
        if not (text and isinstance(text, str)):
            return
        if self._open_block is None or self._open_block["type"] != kind:
            self._close_block()
            self._open_block = {"type": kind, kind: ""} | ({"signature": ""} if kind == "thinking" else {})
            self._emit("content_block_start", content_block=dict(self._open_block))
        self._pieces.append(text)
        self._emit("content_block_delta", delta={"type": f"{kind}_delta", kind: text})

    def _close_block(self) -> None:
        if (block := self._open_block) is None:
            return
        block[block["type"]] = "".join(self._pieces)
        if block["type"] == "thinking":
            # Clients send back only thinking that has a signature.
            block["signature"] = UNSIGNED + self._thinking_field
            self._emit("content_block_delta", delta={"type": "signature_delta", "signature": block["signature"]})
        self._emit("content_block_stop")
        self.message["content"].append(block)
        self._open_block = None
        self._pieces = []

    def _emit(self, kind: str, **fields: Any) -> None:
        self._events.append({"type": kind, "index": len(self.message["content"]), **fields})

    def _add_call(self, index: object, piece: dict[str, Any]) -> None:
        call = self._call_by_index.get(index)
        call_id = piece.get("id")
        # Some servers give every call the same index.
        if call is None or (call_id and str(call_id) != call.id):
            call = self._call_by_index[index] = _ToolCall(str(call_id or f"toolu_{self._unique}{len(self._calls)}"))
            self._calls.append(call)
        function = piece.get("function") or {}
        call.name = call.name or str(function.get("name") or "")
        if arguments := function.get("arguments"):
            call.arguments.append(as_text(arguments))

    def _add_tool_use(self, call: _ToolCall, *, is_whole: bool) -> None:
        """Add the block for a call. A call that was cut off gets none, so that no client runs it."""
        # Some servers send nothing for a tool without parameters.
        text = "".join(call.arguments).strip() or ("{}" if is_whole else "")
        try:
            arguments = decode_foreign(text, dict)
        except msgspec.MsgspecError, RecursionError:
            if not is_whole:
                return
            # Clients retry the status 502 of a whole answer, but an error in a stream ends an agent's run.
            if not (self._streamed and self._requires_arguments(call.name)):
                raise UnusableAnswer(f"the arguments for the tool {call.name!r:.80} are not a JSON object") from None
            arguments = {_INVALID_JSON: text}
        block = {"type": "tool_use", "id": call.id, "name": call.name, "input": arguments}
        self._events += block_events(len(self.message["content"]), block)
        self.message["content"].append(block)

    def _requires_arguments(self, tool_name: str) -> bool:
        """Return whether a client must reject a call with only `_INVALID_JSON`.

        ``additionalProperties: false`` is not enough: many clients drop unknown arguments, and then run the tool.
        """
        required = self._schemas.get(tool_name, {}).get("required")
        return isinstance(required, list) and any(name != _INVALID_JSON for name in required)


def _usage_of(usage: dict[str, Any]) -> dict[str, int]:
    """Return a chat's usage as Anthropic counts: the input leaves out what was read from or written to the cache."""
    counts = counted(None, None, usage)
    read = counts.input_tokens or 0
    cached = min(counts.cached_input_tokens, read)
    written = min(counts.cache_write_tokens, read - cached)
    return {
        "input_tokens": read - cached - written,
        "cache_read_input_tokens": cached,
        "cache_creation_input_tokens": written,
        "output_tokens": counts.output_tokens or 0,
    }

"""The ways in which providers end an answer and report its usage, as replies of the fake provider."""

from dataclasses import dataclass, field, replace
from typing import Any

from tests.acceptance.model_service import Reply, Request, events

WHOLE = "Take 5 mg, but never with alcohol."
PART = "Take 5"
THOUGHT = "The label says 5 mg."
TOOL_CALLS = [
    {"id": f"call_{n}", "type": "function", "function": {"name": "look_up", "arguments": f'{{"drug": {n}}}'}}
    for n in (1, 2)
]
LOGPROBS = {"content": [{"token": each, "logprob": -0.25} for each in ("Take", " 5")]}
_USAGE = {"prompt_tokens": 100, "completion_tokens": 20, "total_tokens": 120}
_BILLED = {"input_tokens": 100, "output_tokens": 20}


@dataclass(frozen=True)
class Dialect:
    """One answer of a provider. `message` and `choice` are further fields of those objects."""

    content: Any = WHOLE
    finish_reason: str | None = "stop"
    message: dict[str, Any] = field(default_factory=dict)
    choice: dict[str, Any] = field(default_factory=dict)
    usage: dict[str, Any] = field(default_factory=_USAGE.copy)
    billed: dict[str, int] = field(default_factory=_BILLED.copy)

    def reply(self, request: Request) -> Reply:
        """Answer a request. As with OpenAI, a stream has the usage only if that is asked for."""
        last = {"index": 0, "finish_reason": self.finish_reason, **self.choice}
        if not request.body.get("stream"):
            choice = {"message": {"role": "assistant", "content": self.content, **self.message}, **last}
            return Reply(200, {"choices": [choice], "usage": self.usage}, billed=self.billed)
        chunks = [{"choices": [{"index": 0, "delta": each}]} for each in self._deltas()]
        chunks.append({"choices": [{"delta": {}, **last}]})
        if request.body.get("stream_options", {}).get("include_usage"):
            chunks.append({"choices": [], "usage": self.usage})
        return replace(events(*chunks, "[DONE]"), billed=self.billed)

    def _deltas(self) -> list[dict[str, Any]]:
        deltas: list[dict[str, Any]] = []
        for name, value in {**self.message, "content": self.content}.items():
            if name == "tool_calls":
                deltas += [{name: [each]} for each in _fragments(value)]
            else:
                deltas += [{name: each} for each in (_pieces(value) if isinstance(value, str) else [value])]
        return deltas


def _pieces(text: str) -> list[str]:
    return [text[at : at + 5] for at in range(0, len(text), 5)]


def _fragments(calls: list[dict[str, Any]]) -> list[dict[str, Any]]:
    fragments = []
    for index, call in enumerate(calls):
        fragments.append({"index": index, **call, "function": {**call["function"], "arguments": ""}})
        pieces = _pieces(call["function"]["arguments"])
        fragments += [{"index": index, "function": {"arguments": each}} for each in pieces]
    return fragments


def _usage(reported: dict[str, Any], **billed: int) -> Dialect:
    return Dialect(usage=_USAGE | reported, billed=_BILLED | billed)


_REASONING = {"completion_tokens_details": {"reasoning_tokens": 15}}
COMPLETE = {
    "OpenAI": Dialect(),
    "no finish reason": Dialect(finish_reason=None),
    "Together": Dialect(finish_reason="eos"),
    "upper case": Dialect(finish_reason="STOP"),
    "OpenAI reasoning": _usage(_REASONING, reasoning_tokens=15),
    "xAI reasoning": _usage(_REASONING | {"total_tokens": 135}, output_tokens=35, reasoning_tokens=15),
    "Gemini reasoning": _usage({"total_tokens": 170}, output_tokens=70, reasoning_tokens=50),
    "reasoning without a total": _usage(
        {"total_tokens": None, "reasoning_tokens": 50}, output_tokens=70, reasoning_tokens=50
    ),
    "OpenAI cache": _usage({"prompt_tokens_details": {"cached_tokens": 64}}, cached_input_tokens=64),
    "DeepSeek cache": _usage(
        {"prompt_cache_hit_tokens": 64, "prompt_cache_miss_tokens": 36, "prompt_tokens_details": {"cached_tokens": 64}},
        cached_input_tokens=64,
    ),
    "OpenRouter cache": _usage(
        {"prompt_tokens_details": {"cached_tokens": 60, "cache_write_tokens": 30}},
        cached_input_tokens=60,
        cache_write_tokens=30,
    ),
    "cache outside the input": _usage({"cache_read_input_tokens": 900}, input_tokens=1000, cached_input_tokens=900),
    "null details": _usage({"prompt_tokens_details": None, "completion_tokens_details": {"reasoning_tokens": None}}),
}
THINKING = {
    "DeepSeek": Dialect(message={"reasoning_content": THOUGHT}),
    "Ollama": Dialect(message={"reasoning": THOUGHT}),
    "both tags": Dialect(f"<think>\n{THOUGHT}\n</think>\n\n{WHOLE}"),
    "only the closing tag": Dialect(f"{THOUGHT}\n</think>\n\n{WHOLE}"),
    "Mistral": Dialect(
        [{"type": "thinking", "thinking": [{"type": "text", "text": THOUGHT}]}, {"type": "text", "text": WHOLE}]
    ),
}
MARKED = {
    "OpenAI": Dialect(PART, "length"),
    "Mistral": Dialect(PART, "model_length"),
    "GLM": Dialect(PART, "model_context_window_exceeded"),
    "unknown": Dialect(PART, "something_new"),
}
BROKEN_OFF = {
    "OpenRouter": Dialect(PART, "error", choice={"error": {"code": 502, "message": "the upstream went away"}}),
    "an error beside stop": Dialect(PART, choice={"error": {"message": "the upstream went away"}}),
    "DeepSeek": Dialect(PART, "insufficient_system_resource"),
    "GLM": Dialect(PART, "network_error"),
    "vLLM abort": Dialect(PART, "abort"),
    "vLLM repetition": Dialect(PART, "repetition"),
}
UNUSABLE = {
    "OpenAI filter": (Dialect(PART, "content_filter"), "content filter"),
    "Gemini filter": (Dialect(PART, "content_filter: RECITATION"), "RECITATION"),
    "GLM filter": (Dialect(PART, "sensitive"), "content filter"),
    "OpenAI refusal": (Dialect(None, message={"refusal": "I cannot help with that."}), "I cannot help with that."),
    "empty": (Dialect(""), "no text"),
    "blank": (Dialect("\n\n"), "no text"),
    "only reasoning": (Dialect("", message={"reasoning_content": THOUGHT}), "no text"),
    "cut off while thinking": (Dialect(f"<think>{THOUGHT}", "length"), "raise the token limit"),
    "a tool call that is missing": (Dialect(None, "tool_calls"), "no text"),
}
"""Each with a phrase of its error."""
TOOLS = {
    "OpenAI": Dialect(None, "tool_calls", {"tool_calls": TOOL_CALLS}),
    "Ollama": Dialect("", "tool_calls", {"tool_calls": TOOL_CALLS}),
    "ended by stop": Dialect("", "stop", {"tool_calls": TOOL_CALLS}),
    "with text": Dialect("Let me look.", "tool_calls", {"tool_calls": TOOL_CALLS}),
}

"""Translate a chat completion to a response of the Responses API."""

from typing import Any, Final

from msgspec.structs import replace

from wsaios.inference.formats.endings import Ending, ending_of_reason
from wsaios.inference.formats.responses_api.output import Output
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelOutput, UnusableAnswer

TRANSLATED_PREFIX: Final = "resp_chat"
"""Starts the id of a translated response, which no server has stored."""
_ECHOED: Final[dict[str, Any]] = {
    **dict.fromkeys(("instructions", "max_output_tokens", "reasoning", "temperature", "top_p", "user")),
    "metadata": {},
    "parallel_tool_calls": True,
    "text": {"format": {"type": "text"}},
    "tool_choice": "auto",
    "tools": [],
}
"""The fields that a response repeats from its request, with their defaults."""
_INCOMPLETE: Final = {Ending.CUT_OFF: "max_output_tokens", Ending.REFUSED: "content_filter", Ending.UNKNOWN: None}


def begun_response(body: dict[str, Any], *, model: str, unique: str, created_s: int) -> dict[str, Any]:
    """Return the response to the request `body` before it has any output. `unique` goes into its id."""
    return {
        "id": f"{TRANSLATED_PREFIX}{unique}",
        "object": "response",
        "created_at": created_s,
        "model": model,
        "status": "in_progress",
        "output": [],
        **dict.fromkeys(("error", "incomplete_details", "previous_response_id", "usage")),
        **{name: default if body.get(name) is None else body[name] for name, default in _ECHOED.items()},
        "store": False,
        "truncation": "disabled",
    }


def translated(body: dict[str, Any], chat: ModelOutput, *, model: str, unique: str, created_s: int) -> ModelOutput:
    """Return `chat` with a response in place of its chat completion, which is empty if it was streamed.

    Raises:
        UnusableAnswer: the completion has another format, or the provider broke it off.
    """
    ending = ending_of_reason(chat.finish_reason)
    if ending == Ending.BROKEN_OFF:
        raise BrokenOffAnswer(f"the answer was broken off (finish reason: {chat.finish_reason})", chat)
    status = "incomplete" if ending in _INCOMPLETE else "completed"
    output = Output(lambda *_: None, unique)
    try:
        for choice in (chat.value.get("choices") or ())[:1]:
            output.add_choice(choice)
    except UnusableAnswer as error:
        raise UnusableAnswer(str(error), chat) from None
    output.close(status)
    response = begun_response(body, model=chat.value.get("model") or model, unique=unique, created_s=created_s)
    response |= {"status": status, "output": output.items, "usage": _usage(chat)}
    if ending in _INCOMPLETE:
        response["incomplete_details"] = {"reason": _INCOMPLETE[ending]}
    return replace(chat, value=response)


def _usage(chat: ModelOutput) -> dict[str, Any] | None:
    if chat.input_tokens is None and chat.output_tokens is None:
        return None
    read, written = chat.input_tokens or 0, chat.output_tokens or 0
    cache = {"cached_tokens": chat.cached_input_tokens, "cache_write_tokens": chat.cache_write_tokens}
    return {
        "input_tokens": read,
        "input_tokens_details": cache,
        "output_tokens": written,
        "output_tokens_details": {"reasoning_tokens": chat.reasoning_tokens},
        "total_tokens": read + written,
    }

"""Translate a chat completion to a response of the Responses API."""

from typing import Any, Final

from msgspec.structs import replace

from wsaios.inference.formats.endings import Ending, ending_of_reason
from wsaios.inference.formats.responses_api.fields import without_nulls
from wsaios.inference.formats.responses_api.output import Output
from wsaios.inference.formats.responses_api.tools import known_tools
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelOutput, UnusableAnswer

TRANSLATED_PREFIX: Final = "resp_chat"
"""Starts the id of a translated response, which no server has stored."""
_ECHOED: Final[dict[str, Any]] = {
    **dict.fromkeys(("instructions", "max_output_tokens", "max_tool_calls", "previous_response_id")),
    **dict.fromkeys(("prompt_cache_key", "safety_identifier", "user")),
    **dict.fromkeys(("temperature", "top_p"), 1.0),
    **dict.fromkeys(("frequency_penalty", "presence_penalty", "top_logprobs"), 0),
    "metadata": {},
    "parallel_tool_calls": True,
    "service_tier": "default",
    "store": True,
}
"""The fields that a response repeats from its request, with their defaults."""
_INCOMPLETE: Final = {Ending.CUT_OFF: "max_output_tokens", Ending.REFUSED: "content_filter", Ending.UNKNOWN: None}
_EFFORTS: Final = ("none", "low", "medium", "high", "xhigh")
"""Those that Open Responses knows."""


def begun_response(body: dict[str, Any], *, model: str, unique: str, created_s: int) -> dict[str, Any]:
    """Return the response to the request `body` before it has any output. `unique` goes into its id."""
    return {
        "id": f"{TRANSLATED_PREFIX}{unique}",
        "object": "response",
        "created_at": created_s,
        "model": model,
        "status": "in_progress",
        "output": [],
        **dict.fromkeys(("error", "incomplete_details", "completed_at", "usage")),
        **{name: default if body.get(name) is None else body[name] for name, default in _ECHOED.items()},
        **_settings(body),
        "background": False,
        "truncation": "disabled",
    }


def _settings(body: dict[str, Any]) -> dict[str, Any]:
    """Return a request's tools and formats with the members that a response must have. It may be an invalid one."""
    text = body.get("text") or {}
    reasoning = body.get("reasoning")
    choice = body.get("tool_choice") or "auto"
    wanted = text["format"] if isinstance(text.get("format"), dict) else {}
    defaults = {"name": "", "description": None, "strict": False} if wanted.get("type") == "json_schema" else {}
    if isinstance(choice, dict) and choice.get("type") == "custom":
        choice = choice | {"type": "function"}
    elif isinstance(choice, dict) and choice.get("type") == "allowed_tools":
        choice = {"mode": "auto"} | choice
    if reasoning is not None:
        effort = reasoning.get("effort")
        reasoning = {"effort": effort if effort in _EFFORTS else None, "summary": reasoning.get("summary")}
    function = {"type": "function", **dict.fromkeys(("description", "parameters", "strict"))}
    return {
        "tools": [function | tool.function for tool in known_tools(body).values()],
        "tool_choice": choice,
        "text": without_nulls(text) | {"format": {"type": "text"} | defaults | without_nulls(wanted)},
        "reasoning": reasoning,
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
    output = Output(lambda *_: None, unique, known_tools(body))
    try:
        for choice in (chat.value.get("choices") or ())[:1]:
            output.add_choice(choice)
    except UnusableAnswer as error:
        raise UnusableAnswer(str(error), chat) from None
    output.close(status)
    response = begun_response(body, model=chat.value.get("model") or model, unique=unique, created_s=created_s)
    response |= {"status": status, "output": output.items, "usage": _usage(chat)}
    if ending in _INCOMPLETE:
        # The API has no reason for an ending that we do not know.
        response["incomplete_details"] = _INCOMPLETE[ending] and {"reason": _INCOMPLETE[ending]}
    else:
        response["completed_at"] = created_s
    return replace(chat, value=response)


def _usage(chat: ModelOutput) -> dict[str, Any] | None:
    if chat.input_tokens is None and chat.output_tokens is None:
        return None
    read = chat.input_tokens or 0
    written = chat.output_tokens or 0
    cache = {"cached_tokens": chat.cached_input_tokens, "cache_write_tokens": chat.cache_write_tokens}
    return {
        "input_tokens": read,
        "input_tokens_details": cache,
        "output_tokens": written,
        "output_tokens_details": {"reasoning_tokens": chat.reasoning_tokens},
        "total_tokens": read + written,
    }

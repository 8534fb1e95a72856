"""Find what a person should read in a model's stored result, whatever its format."""

from typing import Any, Final

import msgspec

from wsaios.kernel.models.thinking import split_thinking

_TEXT_PARTS: Final = ("text", "output_text")
_OUTPUT_ITEMS: Final = ("message", "reasoning", "function_call")


def answer_text(result: bytes) -> str:
    """Return the text of a result, or the JSON of a structured answer.

    Of the response to a whole request, only the text of the first choice is returned. The rest of a response can hold
    the system prompt, the tools and the model's thinking.
    """
    match msgspec.json.decode(result):
        # The thinking of these was set apart before they were stored.
        case (
            str(text)
            | {"role": "assistant", "content": str() | None as text, "tool_calls": _}
            | {"role": "assistant", "content": str() | None as text, "logprobs": _}
        ):
            return text or ""
        case {"choices": [{"message": {"content": content}}, *_]}:
            return _text_in(content)
        case {"choices": [{"message": {"role": _} | {"tool_calls": _}} | {"message": _, "finish_reason": _}, *_]}:
            return ""
        case {"object": "text_completion", "choices": [{"text": content}, *_]} | {
            "choices": [{"text": content, "finish_reason": _}, *_]
        }:
            return _text_in(content)
        case {"output": list(items)} as response if is_response(response):
            return "".join(_text_in(message.get("content")) for message in _of_types(items, ("message",)))
    return result.decode()


def is_response(result: dict[str, Any]) -> bool:
    """Return whether a result with an ``output`` is from the Responses API, and not a structured answer."""
    if result.get("object") == "response":
        return True
    has_items = bool(_of_types(result["output"], _OUTPUT_ITEMS))
    return {"id", "model"} <= result.keys() and (has_items or {"status", "usage"} <= result.keys())


def _text_in(content: object) -> str:
    """Return the text of a message's content, which is a string or a list of parts, without thinking between tags."""
    if isinstance(content, list):
        content = "".join(str(part.get("text") or "") for part in _of_types(content, _TEXT_PARTS))
    if not isinstance(content, str):
        return ""
    _, answer = split_thinking(content, prompt=None)
    return answer


def _of_types(members: list[Any], types: tuple[str, ...]) -> list[dict[str, Any]]:
    return [member for member in members if isinstance(member, dict) and member.get("type") in types]

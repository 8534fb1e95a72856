"""Convert the requests and answers of all supported APIs to the messages of OpenTelemetry's GenAI conventions.

Requests are converted before anything has validated them, so a value of an unknown form becomes its JSON text.
"""

from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.definitions.credentials import CONNECTION_ADVICE, HIDDEN, without_credentials
from wsaios.definitions.transcripts.attachments import attachment_in, without_attachments
from wsaios.kernel.codec.foreign_json import decode_foreign
from wsaios.kernel.codec.json_text import as_text
from wsaios.kernel.functions.transcript import Message, Part
from wsaios.kernel.models.answer_text import is_response

_TOOL_LISTS: Final = frozenset({"tools", "mcp_servers", "data_sources"})
_OWN_TOOLS: Final = ("function", "custom", "namespace")
_NAMING_FIELDS: Final = ("type", "name", "server_label")
_OPAQUE_FIELDS: Final = frozenset({"cache_control", "encrypted_content"})
_HOSTED_CALLS: Final = (
    "web_search_call",
    "file_search_call",
    "code_interpreter_call",
    "image_generation_call",
    "mcp_call",
)
"""The items of the Responses API for tools that the provider runs. Each has its own result."""
_OWN_PART_TYPES: Final = frozenset(
    {
        "text",
        "reasoning",
        "tool_call",
        "tool_call_response",
        "blob",
        "uri",
        "embeddings",
        "server_tool_call",
        "server_tool_call_response",
    }
)
_FINISH_REASONS: Final = {
    "tool_calls": "tool_call",
    "function_call": "tool_call",
    "max_output_tokens": "length",
    "failed": "error",
}
"""OpenTelemetry's names for the APIs' reasons, where they differ."""
_MAX_ARGUMENT_DEPTH: Final = 50
"""Deeper arguments stay text, so that a model cannot make its transcript too deep to decode."""


def messages_of(item: Any) -> list[Message]:  # noqa: PLR0911  # one for each form
    """Convert one element of a request's `messages` or `input`, or of a response's `output`."""
    match item:
        case {"role": "tool"}:
            return [_message("tool", [_response(item.get("tool_call_id"), item.get("content"))])]
        case {"role": str(role)}:
            return _split_off_responses("system" if role == "developer" else role, item)
        case {"type": "function_call" | "custom_tool_call"}:
            return [_message("assistant", [_call(item.get("call_id"), item)])]
        case {"type": "function_call_output" | "custom_tool_call_output"}:
            return [_message("tool", [_response(item.get("call_id"), item.get("output"))])]
        case {"type": "reasoning"}:
            return [_message("assistant", _parts(item.get("summary") or item.get("content"), "reasoning"))]
        case {"type": str(kind)}:
            return [_message("tool" if kind.endswith(("_output", "_response")) else "assistant", _parts([item]))]
    return [_message("user", _parts(as_text(item)))]


def response_messages(result: Any) -> list[Message] | None:
    """Convert a whole response of an API to one message for each choice. Return None for any other value."""
    match result:
        # A structured answer may have `choices` too.
        case {"choices": [{"message": {"role": _}} | {"finish_reason": _}, *_] as choices}:
            return [_choice(choice) for choice in choices]
        case {"output": list(items)} if is_response(result):
            parts = [part for item in items for message in messages_of(item) for part in message["parts"]]
            return [_answer(parts, _ending_of(result, parts))]
        case {"object": "list", "data": [{"embedding": _}, *_] as vectors}:
            return [_answer([{"type": "embeddings", "count": len(vectors)}], None)]
        case {"kind": "response", "parts": list(parts), "model_name": _}:
            return [_answer(_parts(parts), result.get("finish_reason"))]
    return None


def answer_messages(result: Any, finish_reason: str | None) -> list[Message]:
    """Convert the result of a model's task. `finish_reason` is for a result that is not a whole response."""
    match result:
        case {"role": "assistant", "tool_calls": _} | {"role": "assistant", "logprobs": _}:
            return [_answer(_parts_of_message(result), finish_reason)]
    return response_messages(result) or [_answer(_parts(as_text(result)), finish_reason)]


def without_secrets(fields: dict[str, Any]) -> dict[str, Any]:
    """Return fields without their credentials. Of a hosted tool, whose URL may be one, only the name remains."""
    shown: dict[str, Any] = without_credentials(_without_connections(fields))
    return shown


def _without_connections(fields: dict[str, Any]) -> dict[str, Any]:
    shown = dict(fields)
    for name, value in fields.items():
        if name in CONNECTION_ADVICE:
            shown[name] = HIDDEN
        elif name in _TOOL_LISTS and value:
            tools = value if isinstance(value, list) else [value]
            shown[name] = [tool if name == "tools" and _is_own_tool(tool) else _hosted_tool(tool) for tool in tools]
        elif name in {"params", "extra_body"} and isinstance(value, dict):
            shown[name] = _without_connections(value)
    return shown


def _is_own_tool(tool: Any) -> bool:
    """Return whether the program runs a tool itself. In Anthropic's API such a tool has no type."""
    return isinstance(tool, dict) and (tool.get("type") in _OWN_TOOLS or "input_schema" in tool)


def _hosted_tool(tool: Any) -> Any:
    if not isinstance(tool, dict):
        return HIDDEN
    return {name: value if name in _NAMING_FIELDS else HIDDEN for name, value in tool.items()}


def _message(role: str, parts: list[Part]) -> Message:
    return {"role": role, "parts": parts}


def _ending_of(response: dict[str, Any], parts: list[Part]) -> object:
    """Return the finish reason that an answer of the Responses API amounts to."""
    match response:
        case {"status": "completed"}:
            return "tool_call" if any(part["type"] == "tool_call" for part in parts) else "stop"
        case {"status": "incomplete", "incomplete_details": {"reason": str(reason)}}:
            return reason
    return response.get("status")


def _answer(parts: list[Part], finish_reason: object) -> Message:
    if isinstance(finish_reason, str):
        finish_reason = _FINISH_REASONS.get(finish_reason, finish_reason)
    return {"role": "assistant", "parts": parts, "finish_reason": finish_reason}


def _choice(choice: Any) -> Message:
    match choice:
        case {"message": dict(message)}:
            return _answer(_parts_of_message(message), choice.get("finish_reason"))
        case {"text": str(text)}:
            return _answer(_parts(text), choice.get("finish_reason"))
    return _answer(_parts(choice), None)


def _split_off_responses(role: str, message: dict[str, Any]) -> list[Message]:
    """Give each result of a tool a message of its own. Anthropic's API has them in the user's message."""
    parts = _parts_of_message(message)
    name = {"name": message["name"]} if message.get("name") else {}
    responses = [_message("tool", [part]) for part in parts if part["type"] == "tool_call_response"]
    others = [part for part in parts if part["type"] != "tool_call_response"]
    return responses if responses and not others else [*responses, _message(role, others) | name]


def _parts_of_message(message: dict[str, Any]) -> list[Part]:
    if (blocks := _native_blocks(message)) is not None:
        return _parts(blocks) + _parts(message.get("refusal"))
    parts = _parts(message.get("reasoning_content") or message.get("reasoning"), "reasoning")
    for field in ("content", "images", "refusal", "tool_calls"):
        parts += _parts(message.get(field))
    if isinstance(call := message.get("function_call"), dict) and any(call.values()):
        parts.append(_call(None, call))
    if isinstance(audio := message.get("audio"), dict):
        parts += _parts(audio.get("transcript"))
    if tools := message.get("tools"):
        parts += _parts([{"type": "tools", "tools": tools}])
    return parts


def _native_blocks(message: dict[str, Any]) -> list[Any] | None:
    """Return Claude's own content if a chat message carries it. Only that has the calls of hosted tools."""
    if isinstance(native := message.get("anthropic_message"), str):
        with suppress(msgspec.MsgspecError, RecursionError):
            match decode_foreign(native):
                case {"content": list(blocks)}:
                    return blocks
    return None


def _parts(content: Any, text_type: str = "text") -> list[Part]:
    if content is None or content == "":
        return []
    return [_part(part, text_type) for part in (content if isinstance(content, list) else [content])]


def _part(part: Any, text_type: str) -> Part:  # noqa: PLR0911  # one for each form
    match part:
        case {"type": "thinking", "thinking": text} | {"part_kind": "thinking", "content": text}:
            return {"type": "reasoning", "content": as_text(text)}
        case str(text) | {"text": str(text)} | {"refusal": str(text)} | {"part_kind": "text", "content": str(text)}:
            return {"type": text_type, "content": text}
        case {"function": dict(call)} | {"custom": dict(call)} | ({"type": "tool_use"} as call):
            return _call(part.get("id"), call)
        case {"part_kind": "tool-call"}:
            return _call(part.get("tool_call_id"), {"name": part.get("tool_name"), "arguments": part.get("args")})
        case {"type": "tool_result"}:
            return _response(part.get("tool_use_id"), part.get("content"))
        case {"type": str(kind)}:
            return _other_part(kind, part)
    return {"type": text_type, "content": as_text(part)}


def _other_part(kind: str, part: dict[str, Any]) -> Part:
    """Convert an attachment or a hosted tool's part. Keep any other, unless it could be taken for a converted one."""
    if kind not in _HOSTED_CALLS and (attachment := attachment_in(part)):
        return attachment.description
    shown: Part = without_attachments(without_secrets(_readable(part)))
    if kind in _HOSTED_CALLS or kind in {"server_tool_use", "mcp_tool_use"}:
        name = shown.pop("name", kind.removesuffix("_call"))
        return {"type": "server_tool_call", "id": shown.pop("id", None), "name": name, "server_tool_call": shown}
    if kind.endswith("_tool_result"):
        call_id = shown.pop("tool_use_id", None)
        return {"type": "server_tool_call_response", "id": call_id, "server_tool_call_response": shown}
    return {"type": "text", "content": as_text(shown)} if kind in _OWN_PART_TYPES else shown


def _readable(part: Any) -> Any:
    """Return a part without the fields that only its provider can read, also in the list of its content."""
    if not isinstance(part, dict):
        return part
    fields = {name: value for name, value in part.items() if name not in _OPAQUE_FIELDS}
    if isinstance(content := fields.get("content"), list):
        fields["content"] = list(map(_readable, content))
    return fields


def _call(call_id: object, call: dict[str, Any]) -> Part:
    given = arguments = call.get("arguments", call.get("input"))
    if isinstance(arguments, str):
        with suppress(msgspec.MsgspecError, RecursionError):
            arguments = decode_foreign(arguments)
    if _is_deeper(arguments, _MAX_ARGUMENT_DEPTH):
        arguments = as_text(given)
    return {"type": "tool_call", "id": call_id, "name": call.get("name"), "arguments": arguments}


def _is_deeper(value: Any, depth: int) -> bool:
    if not isinstance(value, dict | list):
        return False
    members = value.values() if isinstance(value, dict) else value
    return depth == 0 or any(_is_deeper(member, depth - 1) for member in members)


def _response(call_id: object, content: Any) -> Part:
    parts = _parts(content)
    is_text = all(part["type"] == "text" for part in parts)
    response = "".join(part["content"] for part in parts) if is_text else parts
    return {"type": "tool_call_response", "id": call_id, "response": response}

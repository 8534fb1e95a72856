"""Convert the requests and answers of all supported APIs to the messages of OpenTelemetry's GenAI conventions.

Requests are converted before anything has validated them, so a value of an unknown form becomes its JSON text.
"""

import re
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.definitions.credentials import CONNECTION_ADVICE, HIDDEN, without_credentials
from wsaios.kernel.functions.transcript import Message, Part
from wsaios.kernel.models.answer_text import is_response
from wsaios.kernel.storage import blobs

_MODALITIES: Final = ("image", "audio", "video")
_TOOL_LISTS: Final = frozenset({"tools", "mcp_servers", "data_sources"})
_OWN_TOOLS: Final = ("function", "custom", "namespace")
_NAMING_FIELDS: Final = ("type", "name", "server_label")
_OPAQUE_FIELDS: Final = frozenset({"cache_control", "encrypted_content"})
_MAX_ARGUMENT_DEPTH: Final = 50
"""Deeper arguments stay text, so that a model cannot make its transcript too deep to decode."""
_BLOB: Final = re.compile(rf"wsaios-blob:({blobs.NAME}):({blobs.MEDIA_TYPE})")
_SECRET_IN_URL: Final = re.compile(r"(?<=://)[^/?#]*(?=@)|(?<=\?).+")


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
    return [_message("user", _parts(_text(item)))]


def response_messages(result: Any) -> list[Message] | None:
    """Convert a whole response of an API to one message for each choice. Return None for any other value."""
    match result:
        # A structured answer may have `choices` too.
        case {"choices": [{"message": {"role": _}} | {"finish_reason": _}, *_] as choices}:
            return [_choice(choice) for choice in choices]
        case {"output": list(items)} if is_response(result):
            parts = [part for item in items for message in messages_of(item) for part in message["parts"]]
            return [_answer(parts, result.get("status"))]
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
    return response_messages(result) or [_answer(_parts(_text(result)), finish_reason)]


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


def _answer(parts: list[Part], finish_reason: object) -> Message:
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
    parts = _parts(message.get("reasoning_content") or message.get("reasoning"), "reasoning")
    for field in ("content", "refusal", "tool_calls"):
        parts += _parts(message.get(field))
    if isinstance(call := message.get("function_call"), dict):
        parts.append(_call(None, call))
    if isinstance(audio := message.get("audio"), dict):
        parts += _parts(audio.get("transcript"))
    if tools := message.get("tools"):
        parts += _parts([{"type": "tools", "tools": tools}])
    return parts


def _parts(content: Any, text_type: str = "text") -> list[Part]:
    if content is None or content == "":
        return []
    return [_part(part, text_type) for part in (content if isinstance(content, list) else [content])]


def _part(part: Any, text_type: str) -> Part:  # noqa: PLR0911  # one for each form
    match part:
        case {"type": "thinking", "thinking": text} | {"part_kind": "thinking", "content": text}:
            return {"type": "reasoning", "content": _text(text)}
        case str(text) | {"text": str(text)} | {"refusal": str(text)} | {"part_kind": "text", "content": str(text)}:
            return {"type": text_type, "content": text}
        case {"function": dict(call)} | {"custom": dict(call)} | ({"type": "tool_use"} as call):
            return _call(part.get("id"), call)
        case {"part_kind": "tool-call"}:
            return _call(part.get("tool_call_id"), {"name": part.get("tool_name"), "arguments": part.get("args")})
        case {"type": "tool_result"}:
            return _response(part.get("tool_use_id"), part.get("content"))
        case {"type": str(kind)}:
            return _attachment(part) or _other_part(kind, part)
    return {"type": text_type, "content": _text(part)}


def _other_part(kind: str, part: dict[str, Any]) -> Part:
    """Keep a part of another type, such as the call of a hosted tool, unless it could be taken for a converted one."""
    shown = without_secrets({name: value for name, value in part.items() if name not in _OPAQUE_FIELDS})
    if kind in {"text", "reasoning", "tool_call", "tool_call_response", "blob", "uri", "embeddings"}:
        return {"type": "text", "content": _text(shown)}
    return shown


def _call(call_id: object, call: dict[str, Any]) -> Part:
    given = arguments = call.get("arguments", call.get("input"))
    if isinstance(arguments, str):
        with suppress(msgspec.MsgspecError, RecursionError):
            arguments = msgspec.json.decode(arguments)
    if _is_deeper(arguments, _MAX_ARGUMENT_DEPTH):
        arguments = _text(given)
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


def _attachment(part: dict[str, Any]) -> Part | None:
    """Describe an attachment by its type and size, or by its URL. Return None if the part is no attachment."""
    match part:
        case {"source": {"type": "base64", "media_type": str(media_type), "data": str(data)}}:
            return _blob(media_type, _decoded_bytes(data))
        case {"input_audio": {"data": str(data), "format": audio_format}}:
            return _blob(f"audio/{audio_format}", _decoded_bytes(data))
        case (
            {"image_url": {"url": str(url)} | str(url)}
            | {"video_url": {"url": str(url)}}
            | {"audio_url": {"url": str(url)}}
            | {"source": {"url": str(url)}}
            | {"file": {"file_data": str(url)}}
            | {"file_data": str(url)}
            | {"file_url": str(url)}
        ):
            return _linked(url)
    return None


def _linked(url: str) -> Part:
    if stored := _BLOB.fullmatch(url):
        return _blob(stored[2], blobs.size_of(stored[1]))
    if "://" in url[:20]:
        return {"type": "uri", "uri": _SECRET_IN_URL.sub(HIDDEN, url)}
    header, _, data = url.rpartition(";base64,")
    return _blob(header.removeprefix("data:") or "application/octet-stream", _decoded_bytes(data))


def _blob(media_type: str, size_bytes: int) -> Part:
    modality = next((name for name in _MODALITIES if media_type.startswith(name)), "document")
    return {"type": "blob", "modality": modality, "mime_type": media_type, "bytes": size_bytes}


def _decoded_bytes(base64: str) -> int:
    return len(base64.rstrip("=")) * 3 // 4


def _text(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()

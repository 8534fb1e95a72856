"""Translate the `instructions` and the `input` of a Responses request to chat messages."""

import re
from contextlib import suppress
from typing import Any, Final

from wsaios.inference.formats.responses_api.fields import objects, optional, required, untranslatable, without_nulls
from wsaios.inference.formats.responses_api.signed_thinking import thinking_blocks_of
from wsaios.inference.formats.responses_api.tools import function_name, text_arguments
from wsaios.kernel.errors import InvalidInput

Message = dict[str, Any]
_ROLES: Final = {"user": "user", "assistant": "assistant", "system": "system", "developer": "system"}
"""Many chat servers do not know the role ``developer``."""
_ONLY_THINKING: Final = re.compile(r"<think(?:ing)?>((?:(?!</think).)*)</think(?:ing)?>", re.DOTALL)
_TEXT_FIELDS: Final = {"input_text": "text", "output_text": "text", "text": "text", "refusal": "refusal"}


def messages_of(body: dict[str, Any]) -> list[Message]:
    """Return the conversation. Raises `InvalidInput` for an item or a part that chat cannot express."""
    conversation = _Conversation(body)
    for path, item in _items(body):
        conversation.add(path, item)
    if not conversation.messages:
        raise InvalidInput("input", "must contain a message")
    return conversation.messages


def approximate_messages(body: dict[str, Any]) -> list[Message]:
    """Return the conversation without the items that chat cannot express, for estimates and previews."""
    conversation = _Conversation(body)
    for path, item in _items(body):
        with suppress(InvalidInput):
            conversation.add(path, item)
    return conversation.messages


def plain_messages(messages: list[Message]) -> list[Message]:
    """Return the conversation for a chat server, which knows no signed thinking and takes only text from a tool.

    The images and files of tools' results follow those results in a user's message.
    """
    plain: list[Message] = []
    attached: list[dict[str, Any]] = []
    for at, given in enumerate(messages):
        plain.append(message := {name: value for name, value in given.items() if name != "thinking_blocks"})
        parts = message["content"] if message["role"] == "tool" and isinstance(message["content"], list) else []
        if others := [part for part in parts if part["type"] != "text"]:
            texts = [part["text"] for part in parts if part["type"] == "text"]
            message["content"] = "\n".join(texts) or "The result is attached to the next message."
            attached += [{"type": "text", "text": f"From the result of {message['tool_call_id']}:"}, *others]
        if attached and [following["role"] for following in messages[at + 1 : at + 2]] != ["tool"]:
            plain.append({"role": "user", "content": attached})
            attached = []
    return plain


def _items(body: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    given = body["input"]
    return [("input", {"role": "user", "content": given})] if isinstance(given, str) else objects("input", given)


class _Conversation:
    def __init__(self, body: dict[str, Any]) -> None:
        instructions = optional("instructions", body.get("instructions"), str)
        self.messages: list[Message] = [{"role": "system", "content": instructions}] if instructions else []
        self._reasoning = ""
        self._thinking_blocks: list[dict[str, Any]] = []

    def add(self, path: str, item: dict[str, Any]) -> None:
        match item_type(item):
            case "message":
                self._add_message(path, item)
            case "function_call" | "custom_tool_call":
                self._add_call(path, item)
            case "function_call_output" | "custom_tool_call_output":
                call_id = required(f"{path}.call_id", item.get("call_id"), str)
                content = joined_parts(_content(f"{path}.output", item.get("output")))
                self.messages.append({"role": "tool", "tool_call_id": call_id, "content": content} | _marker(item))
            case "reasoning":
                # Some clients keep only the summary, in which our streams have the text.
                field = "content" if item.get("content") else "summary"
                parts = objects(f"{path}.{field}", item.get(field))
                self._reasoning += "".join(optional(f"{at}.text", part.get("text"), str) for at, part in parts)
                self._thinking_blocks += thinking_blocks_of(path, item)
                self._add_thinking_blocks()
            case other:
                raise untranslatable(f"{path}.type", f"an item of the type {other!r:.80}")

    def _add_message(self, path: str, item: dict[str, Any]) -> None:
        role = _ROLES.get(required(f"{path}.role", item.get("role"), str))
        if role is None:
            raise InvalidInput(f"{path}.role", f"must be one of {', '.join(_ROLES)}")
        content = (_content if role == "user" else _text)(f"{path}.content", item.get("content"))
        if role == "assistant" and isinstance(content, str) and (match := _ONLY_THINKING.fullmatch(content.strip())):
            # This is how Pydantic AI returns a reasoning item that it knows only by its summary.
            self._reasoning += match[1].strip()
            return
        last = self.messages[-1] if self.messages else {}
        if role != "assistant":
            self._reasoning = ""
            self._thinking_blocks = []
        plain = isinstance(content, str) and not isinstance(last.get("content"), list) and "cache_control" not in last
        if role == last.get("role") == "system" and len(self.messages) == 1 and plain:
            # Many chat templates take only one system message.
            last["content"] += f"\n\n{content}"
        elif role == "assistant" and "tool_calls" in last:
            # The results of tool calls must follow them directly.
            earlier = last["content"] or ""
            last["content"] = f"{earlier}{content}" if plain else [*_parts(earlier), *_parts(content)]
        else:
            self.messages.append({"role": role, "content": content})
        self.messages[-1] |= _marker(item)

    def _add_call(self, path: str, item: dict[str, Any]) -> None:
        call_id = required(f"{path}.call_id", item.get("call_id"), str)
        name = function_name(path, item)
        if item["type"] == "custom_tool_call":
            arguments = text_arguments(required(f"{path}.input", item.get("input"), str))
        else:
            arguments = required(f"{path}.arguments", item.get("arguments"), str)
        if not self.messages or self.messages[-1]["role"] != "assistant":
            self.messages.append({"role": "assistant", "content": None})
        turn = self.messages[-1]
        call = {"id": call_id, "type": "function", "function": {"name": name, "arguments": arguments}}
        turn.setdefault("tool_calls", []).append(call | _marker(item))
        if self._reasoning:
            # A server that returns its thinking may need it back to continue after a tool call.
            turn["reasoning_content"] = self._reasoning
            self._reasoning = ""
        self._add_thinking_blocks()

    def _add_thinking_blocks(self) -> None:
        """Give the blocks to the turn with the tool calls, which their item may precede or follow."""
        if self._thinking_blocks and self.messages and "tool_calls" in self.messages[-1]:
            self.messages[-1].setdefault("thinking_blocks", []).extend(self._thinking_blocks)
            self._thinking_blocks = []


def item_type(item: dict[str, Any]) -> object:
    """Return the type of an input item, which messages and references may leave out."""
    return item.get("type") or ("item_reference" if "id" in item and "role" not in item else "message")


def _content(path: str, content: object) -> str | list[dict[str, Any]]:
    if not isinstance(content, list):
        return required(path, content, str)
    parts = [_part(at, part) | _marker(part) for at, part in objects(path, content)]
    return joined_parts(parts) if len(parts) == 1 else parts


def _text(path: str, content: object) -> str | list[dict[str, Any]]:
    if isinstance(content, list):
        for at, given in objects(path, content):
            if _part(at, given)["type"] != "text":
                raise untranslatable(f"{at}.type", f"{given['type']!r} outside a user's message or a tool's output")
    return joined_parts(_content(path, content))


def joined_parts(content: str | list[dict[str, Any]]) -> str | list[dict[str, Any]]:
    """Return parts as one text, unless one is more than a text."""
    if isinstance(content, list) and all(part.keys() == {"type", "text"} for part in content):
        return "\n".join(part["text"] for part in content)
    return content


def _parts(content: str | list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [{"type": "text", "text": content}] if isinstance(content, str) else content


def _marker(owner: dict[str, Any]) -> dict[str, Any]:
    return without_nulls({"cache_control": owner.get("cache_control")})


def _part(path: str, part: dict[str, Any]) -> dict[str, Any]:
    kind = required(f"{path}.type", part.get("type"), str)
    if field := _TEXT_FIELDS.get(kind):
        return {"type": "text", "text": required(f"{path}.{field}", part.get(field), str)}
    if kind not in {"input_image", "input_file"}:
        raise untranslatable(f"{path}.type", f"content of the type {kind!r:.80}")
    for name in ("file_id", "file_url"):
        if part.get(name):
            raise untranslatable(f"{path}.{name}", "a file that is not in the request itself")
    if kind == "input_file":
        data = required(f"{path}.file_data", part.get("file_data"), str)
        return {"type": "file", "file": without_nulls({"file_data": data, "filename": part.get("filename")})}
    url = required(f"{path}.image_url", part.get("image_url"), str)
    detail = None if part.get("detail") == "auto" else part.get("detail")
    return {"type": "image_url", "image_url": without_nulls({"url": url, "detail": detail})}

"""Translate the `instructions` and the `input` of a Responses request to chat messages."""

from contextlib import suppress
from typing import Any, Final

from wsaios.inference.formats.responses_api.fields import objects, optional, required, untranslatable, without_nulls
from wsaios.inference.formats.responses_api.signed_thinking import thinking_blocks_of
from wsaios.kernel.errors import InvalidInput

Message = dict[str, Any]
_ROLES: Final = {"user": "user", "assistant": "assistant", "system": "system", "developer": "system"}
"""Many chat servers do not know the role ``developer``."""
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
            case "function_call":
                self._add_call(path, item)
            case "function_call_output":
                call_id = required(f"{path}.call_id", item.get("call_id"), str)
                text = _text(f"{path}.output", item.get("output"))
                self.messages.append({"role": "tool", "tool_call_id": call_id, "content": text})
            case "reasoning":
                parts = objects(f"{path}.content", item.get("content"))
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
        last = self.messages[-1] if self.messages else {}
        if role != "assistant":
            self._reasoning, self._thinking_blocks = "", []
        if role == last.get("role") == "system":
            # Many chat templates take only one system message.
            last["content"] += f"\n\n{content}"
        elif role == "assistant" and "tool_calls" in last:
            # The results of tool calls must follow them directly.
            last["content"] = f"{last['content'] or ''}{content}"
        else:
            self.messages.append({"role": role, "content": content})

    def _add_call(self, path: str, item: dict[str, Any]) -> None:
        call_id, name, arguments = (
            required(f"{path}.{each}", item.get(each), str) for each in ("call_id", "name", "arguments")
        )
        if not self.messages or self.messages[-1]["role"] != "assistant":
            self.messages.append({"role": "assistant", "content": None})
        turn = self.messages[-1]
        call = {"id": call_id, "type": "function", "function": {"name": name, "arguments": arguments}}
        turn.setdefault("tool_calls", []).append(call)
        if self._reasoning:
            # A server that returns its thinking may need it back to continue after a tool call.
            turn["reasoning_content"], self._reasoning = self._reasoning, ""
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
    parts = [_part(*each) for each in objects(path, content)]
    return parts[0]["text"] if [part["type"] for part in parts] == ["text"] else parts


def _text(path: str, content: object) -> str:
    if not isinstance(content, list):
        return required(path, content, str)
    texts = []
    for at, given in objects(path, content):
        part = _part(at, given)
        if part["type"] != "text":
            raise untranslatable(f"{at}.type", f"{given['type']!r} outside a user's message")
        texts.append(part["text"])
    return "\n".join(texts)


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

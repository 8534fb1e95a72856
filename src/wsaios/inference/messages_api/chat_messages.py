"""Translate the turns of a Messages request to chat messages."""

from typing import Any

import msgspec

from wsaios.inference.formats.attribution import is_attribution
from wsaios.inference.formats.responses_api.fields import optional, required, untranslatable
from wsaios.inference.formats.responses_api.messages import Message, joined_parts, plain_messages
from wsaios.inference.messages_api.turns import UNSIGNED, Block, Blocks, LeftOut, Turn, blocks_of

Part = dict[str, Any]


class ChatMessages:
    """Translates one conversation. A model that `takes_markers` is Claude behind a router, and gets cache markers."""

    def __init__(self, left_out: LeftOut, *, takes_markers: bool) -> None:
        self._left_out = left_out
        self._takes_markers = takes_markers

    def of(self, system: Blocks, turns: list[Turn]) -> list[Message]:
        """Return the messages. Raises `InvalidInput` for a block that is invalid, or that chat cannot express."""
        system = [(path, block) for path, block in system if not is_attribution(block["text"])]
        content = joined_parts(self._parts(system))
        messages: list[Message] = [{"role": "system", "content": content}] if content else []
        for turn in turns:
            messages += self._user(turn.blocks) if turn.role == "user" else [self._assistant(turn.blocks)]
        return plain_messages(messages)

    def marker_of(self, owner: dict[str, Any], *used: str) -> dict[str, Any]:
        """Return the cache marker of a block or a tool, if the model takes it. Note its other fields unless `used`."""
        is_kept = self._takes_markers and owner.get("cache_control")
        marker = {"cache_control": owner["cache_control"]} if is_kept else {}
        self._left_out.add_others(owner, "type", *used, *marker)
        return marker

    def _user(self, blocks: Blocks) -> list[Message]:
        messages = [self._tool_result(path, block) for path, block in blocks if block["type"] == "tool_result"]
        if others := [(path, block) for path, block in blocks if block["type"] != "tool_result"]:
            messages.append({"role": "user", "content": joined_parts(self._parts(others))})
        return messages

    def _tool_result(self, path: str, block: Block) -> Message:
        call_id = required(f"{path}.tool_use_id", block.get("tool_use_id"), str)
        parts = self._parts(blocks_of(f"{path}.content", block.get("content")))
        if optional(f"{path}.is_error", block.get("is_error"), bool):
            parts.insert(0, _text("Error:"))
        marker = self.marker_of(block, "tool_use_id", "content", "is_error")
        return {"role": "tool", "tool_call_id": call_id, "content": joined_parts(_marked(parts, marker))}

    def _assistant(self, blocks: Blocks) -> Message:
        message: Message = {"role": "assistant"}
        texts: list[Part] = []
        for path, block in blocks:
            match block["type"]:
                case "text":
                    texts += self._parts([(path, block)])
                case "tool_use":
                    message.setdefault("tool_calls", []).append(self._tool_call(path, block))
                case "thinking":
                    # A server reads its thinking under the name that it gave it.
                    field = "reasoning" if block.get("signature") == f"{UNSIGNED}reasoning" else "reasoning_content"
                    if thinking := required(f"{path}.thinking", block.get("thinking"), str):
                        message[field] = message.get(field, "") + thinking
                case "redacted_thinking":
                    self._left_out.add("redacted_thinking")
                case other:
                    raise untranslatable(f"{path}.type", f"a block of the type {other!r:.80} in the assistant's turn")
        return message | {"content": None if "tool_calls" in message and not texts else joined_parts(texts)}

    def _tool_call(self, path: str, block: Block) -> dict[str, Any]:
        call_id = required(f"{path}.id", block.get("id"), str)
        name = required(f"{path}.name", block.get("name"), str)
        arguments = msgspec.json.encode(required(f"{path}.input", block.get("input"), dict)).decode()
        marker = self.marker_of(block, "id", "name", "input")
        return {"id": call_id, "type": "function", "function": {"name": name, "arguments": arguments}} | marker

    def _parts(self, blocks: Blocks) -> list[Part]:
        parts: list[Part] = []
        for path, block in blocks:
            own_parts, used = self._content(path, block)
            parts += _marked(own_parts, self.marker_of(block, *used))
        return parts

    def _content(self, path: str, block: Block) -> tuple[list[Part], tuple[str, ...]]:
        """Return the parts for a block, and the names of the fields that went into them."""
        if isinstance(citations := block.get("citations"), dict) and citations.get("enabled"):
            raise untranslatable(f"{path}.citations", "citing a source")
        match block["type"]:
            case "text":
                return [_text(block["text"])], ("text",)
            case "image":
                return [{"type": "image_url", "image_url": {"url": _url(path, block)}}], ("source",)
            case "document":
                parts = [*_labels(path, block, "title", "context"), *self._document(path, block)]
                return parts, ("source", "title", "context", "citations")
            case "file":
                # LangChain passes this part of a chat message on as it is.
                return [{"type": "file", "file": required(f"{path}.file", block.get("file"), dict)}], ("file",)
            case "search_result":
                content = self._parts(blocks_of(f"{path}.content", block.get("content")))
                return [*_labels(path, block, "title", "source"), *content], ("title", "source", "content", "citations")
            case "tool_reference":
                # The model has all tools from the start, also those that the request would load on demand.
                name = required(f"{path}.tool_name", block.get("tool_name"), str)
                return [_text(f"The tool {name} is available.")], ("tool_name",)
        raise untranslatable(f"{path}.type", f"a block of the type {block['type']!r:.80} in the user's turn")

    def _document(self, path: str, block: Block) -> list[Part]:
        source = required(f"{path}.source", block.get("source"), dict)
        match source.get("type"):
            case "text":
                return [_text(required(f"{path}.source.data", source.get("data"), str))]
            case "content":
                return self._parts(blocks_of(f"{path}.source.content", source.get("content")))
            case "url":
                raise untranslatable(f"{path}.source.url", "a document that is not in the request itself")
        # OpenAI refuses a file without a name.
        return [{"type": "file", "file": {"filename": "document.pdf", "file_data": _url(path, block)}}]


def _text(text: str) -> Part:
    return {"type": "text", "text": text}


def _marked(parts: list[Part], marker: dict[str, Any]) -> list[Part]:
    return [*parts[:-1], parts[-1] | marker] if parts else parts


def _labels(path: str, block: Block, *names: str) -> list[Part]:
    """Return a line for each field that describes a document, such as its title."""
    values = {name: optional(f"{path}.{name}", block.get(name), str) for name in names}
    return [_text(f"{name.capitalize()}: {value}") for name, value in values.items() if value]


def _url(path: str, block: Block) -> str:
    """Return the address of an image or a document, or its content as a data URL."""
    path = f"{path}.source"
    source = required(path, block.get("source"), dict)
    kind = required(f"{path}.type", source.get("type"), str)
    if kind == "url":
        return required(f"{path}.url", source.get("url"), str)
    if kind != "base64":
        raise untranslatable(f"{path}.type", f"a source of the type {kind!r:.80}")
    media_type = required(f"{path}.media_type", source.get("media_type"), str)
    return f"data:{media_type};base64,{required(f'{path}.data', source.get('data'), str)}"

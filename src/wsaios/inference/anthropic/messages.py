"""Translate the messages of a chat request into the system text and the turns of the Messages API."""

import re
from collections import Counter
from copy import copy
from typing import Any, Final

import msgspec

from wsaios.inference.errors import InvalidRequest
from wsaios.kernel.codec.foreign_json import decode_foreign

Block = dict[str, Any]
THINKING: Final = ("thinking", "redacted_thinking")
_IMAGE_TYPES: Final = ("image/jpeg", "image/png", "image/gif", "image/webp")
_PDF: Final = "application/pdf"
_WEB: Final = ("http://", "https://")
_OWN_BLOCKS: Final = ("image", "document", "search_result", "tool_use", "tool_result", *THINKING)
_NOT_IN_IDS: Final = re.compile(r"[^A-Za-z0-9_-]")


def conversation_of(messages: list[dict[str, Any]]) -> tuple[list[Block], list[dict[str, Any]]]:
    """Return the system blocks and the turns. All blocks are new objects, which the caller may change.

    Neighbours with the same role become one turn, because the results of parallel tool calls must arrive together.
    Only the system messages at the start become the system text, so that a later one changes nothing before it.

    Raises:
        InvalidRequest: a message has no translation.
    """
    system: list[Block] = []
    turns: list[dict[str, Any]] = []
    for at, message in enumerate(messages):
        role, blocks = _checked_turn(at, message, first=not turns)
        if role == "system":
            system += blocks
        elif turns and turns[-1]["role"] == role:
            turns[-1]["content"] += blocks
        elif blocks:
            turns.append({"role": role, "content": blocks})
        elif message["role"] == "user":
            raise InvalidRequest(f"messages[{at}]: the prompt is empty")
        # A blank part is left out, but its marker is not.
        marked = any("cache_control" in block for block in blocks)
        parts = message["content"] if isinstance(message.get("content"), list) and not marked else ()
        for owner in (*parts, message):
            add_marker(turns[-1]["content"] if turns else system, owner)
    if not turns:
        raise InvalidRequest("Anthropic needs at least one message that is not a system message")
    for turn in turns:
        # The API wants the results first, even if another message came between them.
        turn["content"].sort(key=lambda block: block["type"] != "tool_result")
    _rename_repeated_ids(turns)
    return system, turns


def _rename_repeated_ids(turns: list[dict[str, Any]]) -> None:
    """Number the later uses of a call's id. The API refuses them, and other providers count from 0 in each turn."""
    uses = Counter[str]()
    unanswered: dict[str, list[str]] = {}
    for block in (block for turn in turns for block in turn["content"]):
        if block["type"] == "tool_use" and isinstance(given := block.get("id"), str):
            uses[given] += 1
            block["id"] = given if uses[given] == 1 else f"{given}-use-{uses[given]}"
            unanswered.setdefault(given, []).append(block["id"])
        elif block["type"] == "tool_result" and (waiting := unanswered.get(str(block.get("tool_use_id")))):
            block["tool_use_id"] = waiting.pop(0)


def add_marker(blocks: list[Block], owner: dict[str, Any]) -> None:
    """Put the cache marker of a message, a part or a tool, if it has one, on the last of the blocks."""
    if owner.get("cache_control") and blocks and blocks[-1].get("type") not in THINKING:
        blocks[-1]["cache_control"] = owner["cache_control"]


def _checked_turn(at: int, message: dict[str, Any], *, first: bool) -> tuple[str, list[Block]]:
    try:
        return _turn(message, first=first)
    except InvalidRequest as error:
        raise InvalidRequest(f"messages[{at}]: {error}") from None
    except (KeyError, TypeError, AttributeError) as error:
        cause = f"{error} is missing" if isinstance(error, KeyError) else "a field has the wrong type"
        raise InvalidRequest(f"messages[{at}] is not in the OpenAI chat format: {cause}") from None


def _turn(message: dict[str, Any], *, first: bool) -> tuple[str, list[Block]]:
    role = message["role"]
    blocks = _blocks(message.get("content"))
    match role:
        case "system" | "developer":
            if any(block["type"] != "text" for block in blocks):
                raise InvalidRequest("a system message can hold only text")
            if first:
                return "system", blocks
            return "user", [block | {"text": f"<system>\n{block['text']}\n</system>"} for block in blocks]
        case "user":
            return role, blocks
        case "tool":
            return "user", [_tool_result(message, blocks)]
        case "assistant":
            if message.get("function_call"):
                raise InvalidRequest("Anthropic has no function_call; use tool_calls")
            thinking = [{"type": block["type"], **block} for block in message.get("thinking_blocks") or ()]
            blocks = [*thinking, *(blocks or _blocks(message.get("refusal")))]
            for call in message.get("tool_calls") or ():
                blocks.append(_tool_use(call))
                add_marker(blocks, call)
            return role, blocks
    raise InvalidRequest(f"Anthropic has no role {role!r:.40}")


def _blocks(content: Any) -> list[Block]:
    parts = [{"type": "text", "text": content}] if isinstance(content, str) else content
    blocks: list[Block] = []
    if parts is not None:
        for part in parts:
            block = _block(part)
            # The API refuses a text that is empty or only white space.
            if block["type"] != "text" or block["text"].strip():
                blocks.append(block)
            add_marker(blocks, part)
    return blocks


def _block(part: dict[str, Any]) -> Block:
    match kind := part["type"]:
        case "text" | "refusal":
            return {"type": "text", "text": part[kind]}
        case "image_url":
            image = part["image_url"]
            url = image if isinstance(image, str) else image["url"]
            return {"type": "image", "source": {"type": "url", "url": url}} if _is_on_web(url) else _inline(url)
        case "file":
            return _file(part["file"])
    if kind in _OWN_BLOCKS:
        return {**part}
    raise InvalidRequest(f"Anthropic takes text, images and PDFs, but not content of the type {kind!r:.40}")


def _file(file: dict[str, Any]) -> Block:
    data = file.get("file_data") or file.get("file_url") or ""
    if not data and file.get("file_id"):
        block = {"type": "document", "source": {"type": "file", "file_id": file["file_id"]}}
    elif not data:
        raise InvalidRequest("a file needs file_data or file_id")
    elif _is_on_web(data):
        block = {"type": "document", "source": {"type": "url", "url": data}}
    else:
        block = _inline(data if data.startswith("data:") else f"data:{_PDF};base64,{data}")
    return block | {"title": file["filename"]} if block["type"] == "document" and file.get("filename") else block


def inlined(block: Any) -> Any:
    """Return a copy of a native block that Claude takes. Attachments arrive as data URLs, which it refuses."""
    match block:
        case {"source": {"type": "url", "url": str(url)}} if url.startswith("data:"):
            return block | _inline(url)
        case {"type": "file", "file": dict(file)}:
            # LangChain passes this part of a chat message on as it is.
            return {name: value for name, value in block.items() if name != "file"} | _file(file)
        case {"content": list(content)}:
            return block | {"content": list(map(inlined, content))}
        case {"source": {"content": list()} as source}:
            return block | {"source": inlined(source)}
    return copy(block)


def _inline(url: str) -> Block:
    """Return the block for a data URL."""
    head, comma, data = url.partition(",")
    if not (comma and head.startswith("data:")):
        raise InvalidRequest("an attachment must be an http, https or data URL")
    media_type = head.removeprefix("data:").partition(";")[0].lower().replace("image/jpg", "image/jpeg")
    if media_type not in {*_IMAGE_TYPES, _PDF}:
        raise InvalidRequest(f"Anthropic takes JPEG, PNG, GIF, WebP and PDF, but not {media_type!r:.40}")
    if not head.endswith(";base64"):
        raise InvalidRequest("a data URL must be in base64")
    source = {"type": "base64", "media_type": media_type, "data": data}
    return {"type": "document" if media_type == _PDF else "image", "source": source}


def _is_on_web(url: str) -> bool:
    return url[:8].lower().startswith(_WEB)


def _tool_result(message: dict[str, Any], blocks: list[Block]) -> Block:
    result: Block = {"type": "tool_result", "tool_use_id": _tool_id(message["tool_call_id"])}
    # The API takes a marker on the result, but not inside it.
    for block in blocks:
        add_marker([result], block)
        block.pop("cache_control", None)
    return result | {"content": blocks} if blocks else result


def _tool_use(call: dict[str, Any]) -> Block:
    function = call["function"]
    try:
        arguments = decode_foreign(function.get("arguments") or "{}", dict)
    except msgspec.MsgspecError:
        raise InvalidRequest(f"the arguments of the tool call {call['id']!r:.80} are not a JSON object") from None
    return {"type": "tool_use", "id": _tool_id(call["id"]), "name": function["name"], "input": arguments}


def _tool_id(given: str) -> str:
    """Return an id that the API accepts. Those of other providers may contain dots and colons."""
    return _NOT_IN_IDS.sub("_", given)

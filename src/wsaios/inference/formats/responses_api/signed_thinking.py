"""Carry Claude's signed thinking in a reasoning item, because Anthropic wants it back with a tool's result."""

from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput

_PREFIX: Final = "thinking_blocks:"


def encrypted_content(thinking_blocks: object) -> str:
    """Return the ``encrypted_content`` for the ``thinking_blocks`` of a chat message. Clients return it unchanged."""
    return _PREFIX + msgspec.json.encode(thinking_blocks).decode()


def has_thinking_blocks(item: dict[str, Any]) -> bool:
    """Return whether a reasoning item's ``encrypted_content`` is ours, and not that of another server."""
    content = item.get("encrypted_content")
    return isinstance(content, str) and content.startswith(_PREFIX)


def thinking_blocks_of(path: str, item: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the blocks that a reasoning item carries. Raises `InvalidInput` if they are damaged."""
    if not has_thinking_blocks(item):
        return []
    try:
        return msgspec.json.decode(item["encrypted_content"].removeprefix(_PREFIX), type=list[dict[str, Any]])
    except msgspec.MsgspecError, ValueError, RecursionError:
        raise InvalidInput(f"{path}.encrypted_content", "must be sent back unchanged") from None

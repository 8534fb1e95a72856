"""Send a turn with tool calls back as Claude wrote it, because its thinking is signed together with all before it.

A chat message has one text and a list of calls. Its field ``thinking_blocks`` holds the rest: the thinking, entries of
the type ``position`` if the blocks had an unusual order, and an ``instruction`` if we added one before the turn.

As long as a client only adds messages to a conversation, its earlier messages are translated in the same way each time.
"""

import hashlib
import re
from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec

from wsaios.inference.anthropic.messages import THINKING, Block, add_marker

Recall = Callable[[str], list[Block] | None]
"""Returns the ``thinking_blocks`` that are kept under a key."""
_CARRIED: Final = (*THINKING, "position", "instruction")
_RANDOM_ID: Final = re.compile(r"[A-Za-z0-9]{20,}")


def thinking_blocks(content: list[Block], instruction: str) -> list[Block]:
    """Return what is needed to rebuild an answer from its text and its calls. `instruction` may be empty."""
    kinds = (*THINKING, "tool_use")
    blocks = [block for block in content if block["type"] in kinds or block.get("text", "").strip()]
    ranks = [_rank(block) for block in blocks]
    carried: list[Block] = [{"type": "instruction", "text": instruction}] if instruction else []
    if 0 not in ranks or (ranks == sorted(ranks) and ranks.count(1) <= 1):
        return carried + [block for block in blocks if block["type"] in THINKING]
    return carried + [
        block if block["type"] in THINKING else {"type": "position", "text": block.get("text")} for block in blocks
    ]


def restore_turns(request: dict[str, Any], recall: Recall, *, binds: bool) -> bytes:
    """Rebuild the assistant's turns in a request, and return a digest of the conversation for `keys_of`."""
    digest = hashlib.sha256(_encoded([*request.get("tools", ()), *request.get("system", ())]))
    before: list[Block] = []
    for turn in request["messages"]:
        content = turn["content"]
        calls = [block for block in content if block["type"] == "tool_use"]
        if calls and not any(block["type"] in _CARRIED for block in content):
            kept = filter(None, map(recall, keys_of(digest.digest(), calls, binds=binds)))
            content = [*next(kept, ()), *content]
        before += [{"type": "text", "text": block["text"]} for block in content if block["type"] == "instruction"]
        before = turn["content"] = _arranged([block for block in content if block["type"] != "instruction"])
        digest.update(_encoded(before))
    return digest.digest()


def keys_of(conversation: bytes, calls: Iterable[Block], *, binds: bool) -> list[str]:
    """Return the keys of a turn in the memory, the best first.

    A model that `binds` its thinking would refuse it in an edited conversation, so it is not found there. Nor is a turn
    from a server that numbers its calls, because other conversations have the same ids. The translation may change
    such an id, so the call's arguments stand for it.
    """
    made = [(call["name"], _RANDOM_ID.findall(str(call["id"])), call.get("input") or {}) for call in calls]
    scopes = (conversation, b"") if not binds and all(ids for _, ids, _ in made) else (conversation,)
    encoded = msgspec.json.encode([(name, ids or arguments) for name, ids, arguments in made], order="sorted")
    return [hashlib.sha256(scope + encoded).hexdigest() for scope in scopes]


def _rank(block: Block) -> int:
    """Return a block's place in the usual order of an answer: thinking, then text, then tool calls."""
    if block["type"] in THINKING:
        return 0
    return 1 if block["type"] == "text" else 2


def _arranged(content: list[Block]) -> list[Block]:
    """Put the texts and the calls into their positions. A position without a text is that of a call."""
    written = [block["text"] for block in content if block["type"] == "position" and block.get("text")]
    if not any(block["type"] == "position" for block in content):
        return content
    texts = [block for block in content if block["type"] == "text"]
    others = [block for block in content if block["type"] not in {*_CARRIED, "text"}]
    if "".join("".join(written).split()) == "".join("".join(block["text"] for block in texts).split()):
        given = texts
        texts = [{"type": "text", "text": text} for text in written]
        for block in given:
            add_marker(texts, block)
    arranged = []
    for block in content:
        if block["type"] in THINKING:
            arranged.append(block)
        elif block["type"] == "position" and (source := texts if block.get("text") else others):
            arranged.append(source.pop(0))
    return arranged + texts + others


def _encoded(blocks: list[Block]) -> bytes:
    """Encode blocks without their cache markers, which may move."""
    plain = [{name: value for name, value in block.items() if name != "cache_control"} for block in blocks]
    return msgspec.json.encode(plain, order="sorted")

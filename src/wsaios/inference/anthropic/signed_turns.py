"""Send a turn with tool calls back as Claude wrote it, because its thinking is signed together with all before it.

A chat message has one text and a list of calls. Its field ``thinking_blocks`` holds the rest: the thinking, entries of
the type ``position`` if the blocks had an unusual order, and an ``instruction`` if we added one before the turn.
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
    blocks = [each for each in content if each["type"] in kinds or each.get("text", "").strip()]
    ranks = [0 if each["type"] in THINKING else 1 if each["type"] == "text" else 2 for each in blocks]
    carried: list[Block] = [{"type": "instruction", "text": instruction}] if instruction else []
    if 0 not in ranks or (ranks == sorted(ranks) and ranks.count(1) <= 1):
        return carried + [each for each in blocks if each["type"] in THINKING]
    return carried + [
        each if each["type"] in THINKING else {"type": "position", "text": each.get("text")} for each in blocks
    ]


def restore_turns(request: dict[str, Any], recall: Recall, *, binds: bool) -> bytes:
    """Rebuild the assistant's turns in a request, and return a digest of the conversation for `keys_of`."""
    digest = hashlib.sha256(_encoded([*request.get("tools", ()), *request.get("system", ())]))
    before: list[Block] = []
    for turn in request["messages"]:
        content = turn["content"]
        calls = [each for each in content if each["type"] == "tool_use"]
        if calls and not any(each["type"] in _CARRIED for each in content):
            kept = filter(None, map(recall, keys_of(digest.digest(), calls, binds=binds)))
            content = [*next(kept, ()), *content]
        before += [{"type": "text", "text": each["text"]} for each in content if each["type"] == "instruction"]
        before = turn["content"] = _arranged([each for each in content if each["type"] != "instruction"])
        digest.update(_encoded(before))
    return digest.digest()


def keys_of(conversation: bytes, calls: Iterable[Block], *, binds: bool) -> list[str]:
    """Return the keys of a turn in the memory, the best first.

    A model that `binds` its thinking would refuse it in an edited conversation, so it is not found there. Nor is a turn
    from a server that numbers its calls, because other conversations have the same ids. The translation may change
    such an id, so the call's arguments stand for it.
    """
    made = [(each["name"], _RANDOM_ID.findall(str(each["id"])), each.get("input") or {}) for each in calls]
    scopes = (conversation, b"") if not binds and all(ids for _, ids, _ in made) else (conversation,)
    encoded = msgspec.json.encode([(name, ids or arguments) for name, ids, arguments in made], order="sorted")
    return [hashlib.sha256(each + encoded).hexdigest() for each in scopes]


def _arranged(content: list[Block]) -> list[Block]:
    """Put the texts and the calls into their positions. A position without a text is that of a call."""
    written = [each["text"] for each in content if each["type"] == "position" and each.get("text")]
    if not any(each["type"] == "position" for each in content):
        return content
    texts = [each for each in content if each["type"] == "text"]
    others = [each for each in content if each["type"] not in {*_CARRIED, "text"}]
    if "".join("".join(written).split()) == "".join("".join(each["text"] for each in texts).split()):
        given = texts
        texts = [{"type": "text", "text": each} for each in written]
        for each in given:
            add_marker(texts, each)
    arranged = []
    for each in content:
        if each["type"] in THINKING:
            arranged.append(each)
        elif each["type"] == "position" and (source := texts if each.get("text") else others):
            arranged.append(source.pop(0))
    return arranged + texts + others


def _encoded(blocks: list[Block]) -> bytes:
    """Encode blocks without their cache markers, which may move."""
    plain = [{name: value for name, value in each.items() if name != "cache_control"} for each in blocks]
    return msgspec.json.encode(plain, order="sorted")

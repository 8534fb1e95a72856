"""Turn the changes of a message into the chunks of the AI SDK's UI message stream."""

from collections.abc import Iterator, Mapping, Sequence
from hashlib import blake2b
from itertools import takewhile
from operator import eq
from typing import Any

import msgspec

from wsaios.scheduler.api.chat_ui.view import DENIED, ON_SERVER, REQUESTED, RESPONDED, RUNNING, UiPart

Chunk = dict[str, Any]


class BrowserMessage:
    """Knows what a browser has of the assistant's message, and keeps that up to date.

    A change that only adds to the message is appended. After any other, such as an answer that starts again, the
    message is sent anew. It is a single step, so ``reset-step`` empties it.

    Attributes:
        digests: One for each part that the browser has, apart from a text that is still growing.
    """

    def __init__(self, digests: Sequence[str] = (), tool_states: Mapping[str, str] | None = None) -> None:
        self.digests = list(digests)
        self._tool_states = dict(tool_states or {})
        self._growing: UiPart | None = None
        self._stored: list[UiPart] = []

    def update(self, parts: list[UiPart], previews: list[UiPart]) -> Iterator[Chunk]:
        """Yield the chunks after which the browser has these stored parts, followed by the previews."""
        wanted = parts + previews
        unchanged = sum(takewhile(bool, map(eq, self._stored, parts, strict=False)))
        self._stored = parts
        if not self._is_start_of(wanted, unchanged):
            unchanged = 0
            self.digests = []
            self._tool_states = {}
            self._growing = None
            yield {"type": "reset-step"}
        for index, part in enumerate(wanted[unchanged:], unchanged):
            is_new = index >= len(self.digests)
            may_grow = bool(previews) and index == len(wanted) - 1
            if "toolCallId" in part:
                yield from self._tool_chunks(part, is_new=is_new)
            elif is_new:
                yield from self._text_chunks(part, str(index), may_grow=may_grow)
            if is_new and not may_grow:
                self.digests.append(_digest_of(part))

    def _is_start_of(self, wanted: list[UiPart], unchanged: int) -> bool:
        count = len(self.digests)
        if list(map(_digest_of, wanted[unchanged:count])) != self.digests[unchanged:]:
            return False
        if self._growing is None:
            return True
        if len(wanted) == count or wanted[count]["type"] != self._growing["type"]:
            return False
        return bool(wanted[count]["text"].startswith(self._growing["text"]))

    def _text_chunks(self, part: UiPart, part_id: str, *, may_grow: bool) -> Iterator[Chunk]:
        kind = part["type"]
        if self._growing is None:
            yield {"type": f"{kind}-start", "id": part_id}
        sent = "" if self._growing is None else self._growing["text"]
        if delta := part["text"].removeprefix(sent):
            yield {"type": f"{kind}-delta", "id": part_id, "delta": delta}
        self._growing = part if may_grow else None
        if not may_grow:
            yield {"type": f"{kind}-end", "id": part_id}

    def _tool_chunks(self, part: UiPart, *, is_new: bool) -> Iterator[Chunk]:
        call_id = part["toolCallId"]
        state = part["state"]
        before = None if is_new else self._tool_states.get(call_id)
        self._tool_states[call_id] = state
        if state == before:
            return
        call = {"toolCallId": call_id}
        if is_new or state == RUNNING:
            name = part["type"].removeprefix("tool-")
            yield {"type": "tool-input-available", **call, "toolName": name, "input": part["input"], **ON_SERVER}
        if state in {REQUESTED, RESPONDED, DENIED}:
            yield {"type": "tool-approval-request", **call, "approvalId": call_id}
        if state in {RESPONDED, DENIED}:
            yield {"type": "tool-approval-response", "approvalId": call_id, "approved": part["approval"]["approved"]}
        if state.startswith("output-"):
            outcome: Chunk = {name: part[name] for name in ("output", "errorText") if name in part}
            yield {"type": f"tool-{state}", **call, **outcome}


def _digest_of(part: UiPart) -> str:
    """Return a hash of all that a chunk can't change in a part."""
    fixed = [part.get(name) for name in ("type", "text", "toolCallId", "input")]
    return blake2b(msgspec.json.encode(fixed), digest_size=6).hexdigest()

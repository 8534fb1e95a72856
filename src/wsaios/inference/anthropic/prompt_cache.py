"""Put Anthropic's cache marker after the part that a request shares with earlier ones.

A marker on a row's own text would pay for a cache entry that is never read. The shared part is found by comparing
requests, so this works however the rows were submitted.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import asynccontextmanager, suppress
from os.path import commonprefix
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.inference.anthropic.messages import THINKING, Block

_START_CHARS: Final = 400
"""Texts are compared only if this much of their start is equal. A shorter start is too short to be cached."""
_REMEMBERED_CHARS: Final = 8_000_000
_ENTRY_CHARS: Final = 500
"""Roughly the memory that an entry needs beside its text."""
_LINE_CHARS: Final = 200
_UNSHARED_SYSTEMS: Final = 3
"""After this many new system texts in a row, each row seems to have its own, and a new one is no longer marked."""
_WORTH_WAITING_CHARS: Final = 2000
_WAIT_S: Final = 5.0
_REMEMBERED_WRITES: Final = 1000
_MAX_MARKERS: Final = 4


class _Shared(NamedTuple):
    """What all blocks with the same predecessors and the same start had in common, and whether that was all of them."""

    text: str
    whole: bool


class _Marker(NamedTuple):
    blocks: list[Block]
    at: int
    chars: int | None
    """Where to divide the block's text; None marks the whole block."""
    prefix: int
    prefix_chars: int


class PromptCache:
    """Marks the requests to one model at one endpoint."""

    def __init__(self) -> None:
        self._seen = OrderedDict[int, _Shared]()
        self._chars = 0
        self._new_systems = 0
        self._writes = OrderedDict[int, asyncio.Event]()

    def mark(self, request: dict[str, Any], *, may_divide: bool) -> int | None:
        """Add markers to a request, unless it has its own or its ``cache_control`` is false.

        Where a text is divided depends on other requests, so `may_divide` must be false for a conversation that may be
        continued. Returns a hash of the marked prefix, if that is long enough to be cached.
        """
        if request.get("cache_control") is False:
            del request["cache_control"]
            return None
        places = list(_places(request))
        owners = (request, *request.get("tools", ()), *(blocks[at] for _, blocks, at in places))
        if marked := list(_marked(owners)):
            # A conversation that is continued by id collects markers, which its client cannot take back.
            in_messages = list(_marked(blocks[at] for role, blocks, at in places if role != "system"))
            for block in in_messages[:-1][: max(0, len(marked) - _MAX_MARKERS)]:
                del block["cache_control"]
            return None
        markers = self._markers(request, places, may_divide=may_divide)
        for marker in reversed(markers):
            block = marker.blocks[marker.at]
            if marker.chars is not None:
                marker.blocks.insert(marker.at + 1, {"type": "text", "text": block["text"][marker.chars :]})
                block["text"] = block["text"][: marker.chars]
            block["cache_control"] = {"type": "ephemeral"}
        return markers[-1].prefix if markers and markers[-1].prefix_chars >= _WORTH_WAITING_CHARS else None

    @asynccontextmanager
    async def written(self, prefix: int | None) -> AsyncIterator[None]:
        """Let the first request with a prefix go ahead, and hold others briefly, so that they read what it writes."""
        if prefix is None:
            yield
        elif (done := self._writes.get(prefix)) is not None:
            with suppress(TimeoutError):
                async with asyncio.timeout(_WAIT_S):
                    await done.wait()
            done.set()
            yield
        else:
            done = self._writes[prefix] = asyncio.Event()
            if len(self._writes) > _REMEMBERED_WRITES:
                self._writes.popitem(last=False)
            try:
                yield
            finally:
                done.set()

    def _markers(
        self, request: dict[str, Any], places: list[tuple[str, list[Block], int]], *, may_divide: bool
    ) -> list[_Marker]:
        """Remember the request's blocks. Return the end of its system text and of its shared part, where they apply."""
        tools = msgspec.json.encode(request.get("tools"))
        prefix, chars, matching = hash(tools), len(tools), True
        markers: dict[bool, _Marker] = {}
        for number, (role, blocks, at) in enumerate(places):
            block, in_system = blocks[at], role == "system"
            text = block["text"] if block["type"] == "text" else str(hash(msgspec.json.encode(block)))
            shared = self._compare(hash((prefix, role, text[:_START_CHARS])), text)
            if in_system and not at:
                self._new_systems = self._new_systems + 1 if shared is None else 0
            expected = shared is None and in_system and self._new_systems <= _UNSHARED_SYSTEMS
            whole = expected or (shared is not None and shared.whole)
            # A request that equals an earlier one to its end is probably a retry.
            if matching and whole and number < len(places) - 1 and block["type"] not in THINKING:
                size = len(text) if block["type"] in {"text", "tool_use", "tool_result"} else _WORTH_WAITING_CHARS
                markers[in_system] = _Marker(blocks, at, None, hash((prefix, role, text)), chars + size)
            elif may_divide and matching and shared is not None and not whole and (cut := _cut(shared.text, text)):
                markers[in_system] = _Marker(blocks, at, cut, hash((prefix, role, text[:cut])), chars + cut)
            prefix, chars, matching = hash((prefix, role, text)), chars + len(text), matching and whole
        return list(markers.values())

    def _compare(self, key: int, text: str) -> _Shared | None:
        """Add a text to those with this key, and return what they share; None if it is the first."""
        before = self._seen.pop(key, None)
        if before is None:
            shared = _Shared(text, whole=True)
        else:
            self._chars -= len(before.text) + _ENTRY_CHARS
            same = text.startswith(before.text)
            common = before.text if same else commonprefix([before.text, text])  # noqa: RUF071  # not paths
            shared = _Shared(common, before.whole and text == before.text)
        self._seen[key] = shared
        self._chars += len(shared.text) + _ENTRY_CHARS
        while self._chars > _REMEMBERED_CHARS:
            self._chars -= len(self._seen.popitem(last=False)[1].text) + _ENTRY_CHARS
        return None if before is None else shared


def _marked(owners: Iterable[object]) -> Iterator[Block]:
    """Yield the blocks that have a marker, also those inside other blocks."""
    for owner in (each for each in owners if isinstance(each, dict)):
        if isinstance(inner := owner.get("content"), list):
            yield from _marked(inner)
        if owner.get("cache_control"):
            yield owner


def _places(request: dict[str, Any]) -> Iterator[tuple[str, list[Block], int]]:
    """Yield the role, the list and the index of each block, in the order in which the model reads them."""
    turns = ((each["role"], each["content"]) for each in request["messages"])
    for role, blocks in (("system", request.get("system", [])), *turns):
        for at in range(len(blocks)):
            yield role, blocks, at


def _cut(shared: str, text: str) -> int:
    """Return where to divide `text`: after the last line or word of `shared`; 0 if a part would be blank."""
    start = max(0, len(shared) - _LINE_CHARS)
    cut = shared.rfind("\n", start) + 1 or shared.rfind(" ", start) + 1 or len(shared)
    return cut if text[:cut].strip() and text[cut:].strip() else 0

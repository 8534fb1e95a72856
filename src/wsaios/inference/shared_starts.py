"""Find the start that a request shares with earlier ones, which is where a prompt cache's marker belongs.

A marker on a row's own text would pay for a cache entry that is never read. The shared part is found by comparing
requests, so this works however the rows were submitted.
"""

import asyncio
from collections import OrderedDict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.codec.text import common_prefix

Block = dict[str, Any]
Place = tuple[str, list[Block], int]
"""A block of a prompt: the role of its message, the list that holds it, and its index there."""
MAX_MARKERS: Final = 4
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
_THINKING: Final = ("thinking", "redacted_thinking")
_TEXTUAL: Final = ("text", "tool_use", "tool_result")


class _Shared(NamedTuple):
    """What all blocks with the same predecessors and the same start had in common, and whether that was all of them."""

    text: str
    whole: bool


class Marker(NamedTuple):
    """The end of a shared start.

    Attributes:
        place: The block in which it ends.
        chars: Where to divide that block's text; None if all of it is shared.
        prefix: A hash of the shared start.
        prefix_chars: Its length. An attachment counts as a long text.
    """

    place: Place
    chars: int | None
    prefix: int
    prefix_chars: int

    def put(self, field: str, value: object) -> None:
        """Give the last shared block a field, dividing it if necessary. Put a request's markers from last to first."""
        _, blocks, at = self.place
        marked: dict[str, Any] = blocks[at] | {field: value}
        if self.chars is None:
            blocks[at] = marked
        else:
            shared = marked["text"][: self.chars]
            rest = marked["text"][self.chars :]
            blocks[at : at + 1] = [marked | {"text": shared}, {"type": "text", "text": rest}]


def awaited_prefix(markers: Sequence[Marker]) -> int | None:
    """Return the hash of the longest marked start, if it is long enough to wait for its cache entry."""
    return markers[-1].prefix if markers and markers[-1].prefix_chars >= _WORTH_WAITING_CHARS else None


class SharedStarts:
    """Compares the requests to one model at one endpoint.

    With `expects_system`, a system text counts as shared when it is first seen.
    """

    def __init__(self, *, expects_system: bool) -> None:
        self._expects_system = expects_system
        self._seen = OrderedDict[int, _Shared]()
        self._chars = 0
        self._new_systems = 0
        self._writes = OrderedDict[int, asyncio.Event]()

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

    def markers(self, preamble: object, places: Sequence[Place], *, may_divide: bool) -> list[Marker]:
        """Remember a request's blocks, and return the end of each that it shares, or of the shared part of one.

        `preamble` is what the model reads before the blocks, such as tools. Where a text is divided depends on other
        requests, so `may_divide` must be false if the text has to be the same in a later request.
        """
        encoded = msgspec.json.encode(preamble)
        prefix = hash(encoded)
        chars = len(encoded)
        all_shared = True  # whether every block before this one is shared as a whole
        markers = []
        for number, place in enumerate(places):
            role, blocks, at = place
            block = blocks[at]
            text = _comparable_text(block)
            shared = self._compare(hash((prefix, role, text[:_START_CHARS])), text)
            is_whole = self._is_wholly_shared(place, shared)
            prefix_with_block = hash((prefix, role, text))

            if all_shared and is_whole:
                # A request that equals an earlier one to its end is probably a retry, so its last block gets no marker.
                is_last = number == len(places) - 1
                if not is_last and block["type"] not in _THINKING:
                    size = len(text) if block["type"] in _TEXTUAL else _WORTH_WAITING_CHARS
                    markers.append(Marker(place, None, prefix_with_block, chars + size))
            elif all_shared and may_divide and shared is not None and (cut := _cut(shared.text, text)):
                markers.append(Marker(place, cut, hash((prefix, role, text[:cut])), chars + cut))

            prefix = prefix_with_block
            chars += len(text)
            all_shared = all_shared and is_whole
        return markers

    def _is_wholly_shared(self, place: Place, shared: _Shared | None) -> bool:
        """Return whether all of a block is shared, or is expected to be. Counts the system texts that are new."""
        role, _, at = place
        in_system = self._expects_system and role == "system"
        if in_system and at == 0:
            self._new_systems = self._new_systems + 1 if shared is None else 0
        if shared is not None:
            return shared.whole
        return in_system and self._new_systems <= _UNSHARED_SYSTEMS

    def _compare(self, key: int, text: str) -> _Shared | None:
        """Add a text to those with this key, and return what they share; None if it is the first."""
        before = self._seen.pop(key, None)
        if before is None:
            shared = _Shared(text, whole=True)
        else:
            self._chars -= len(before.text) + _ENTRY_CHARS
            same = text.startswith(before.text)
            common = before.text if same else common_prefix(before.text, text)
            shared = _Shared(common, before.whole and text == before.text)
        self._seen[key] = shared
        self._chars += len(shared.text) + _ENTRY_CHARS
        while self._chars > _REMEMBERED_CHARS:
            self._chars -= len(self._seen.popitem(last=False)[1].text) + _ENTRY_CHARS
        return None if before is None else shared


def _comparable_text(block: Block) -> str:
    """Return a block's text, or a hash that stands for a block of another type."""
    return str(block["text"] if block["type"] == "text" else hash(msgspec.json.encode(block)))


def _cut(shared: str, text: str) -> int:
    """Return where to divide `text`: after the last line or word of `shared`; 0 if a part would be blank."""
    start = max(0, len(shared) - _LINE_CHARS)
    cut = shared.rfind("\n", start) + 1 or shared.rfind(" ", start) + 1 or len(shared)
    return cut if text[:cut].strip() and text[cut:].strip() else 0

"""Put Anthropic's cache markers after the system text, and after the part that a request shares with earlier ones.

To place a marker, a message may be divided into two text blocks. That never happens in a gateway request or in a
request with tools, because the next request of that conversation must have the same blocks.

Anthropic accepts four markers, so if a request has more, the earliest in its messages are left out.
"""

from collections.abc import Iterable, Iterator
from typing import Any

from wsaios.inference.shared_starts import MAX_MARKERS, Block, Place, SharedStarts, awaited_prefix


class PromptCache(SharedStarts):
    """Marks the requests to one model at one endpoint."""

    def __init__(self) -> None:
        super().__init__(expects_system=True)

    def mark(self, request: dict[str, Any], *, may_divide: bool) -> int | None:
        """Add markers to a request, unless it has its own or its ``cache_control`` is false.

        `may_divide` must be false for a conversation that may be continued. Returns a hash of the marked prefix, if
        that is long enough to be cached.
        """
        if request.get("cache_control") is False:
            del request["cache_control"]
            return None
        places = list(_places(request))
        owners = (request, *request.get("tools", ()), *(blocks[at] for _, blocks, at in places))
        if marked := list(_marked(owners)):
            # A conversation that is continued by id collects markers, which its client cannot take back.
            in_messages = list(_marked(blocks[at] for role, blocks, at in places if role != "system"))
            for block in in_messages[:-1][: max(0, len(marked) - MAX_MARKERS)]:
                del block["cache_control"]
            return None
        candidates = self.markers(request.get("tools"), places, may_divide=may_divide)
        markers = list({marker.place[0] == "system": marker for marker in candidates}.values())
        for marker in reversed(markers):
            marker.put("cache_control", {"type": "ephemeral"})
        return awaited_prefix(markers)


def _marked(owners: Iterable[object]) -> Iterator[Block]:
    """Yield the blocks that have a marker, also those inside other blocks."""
    for owner in (owner for owner in owners if isinstance(owner, dict)):
        if isinstance(inner := owner.get("content"), list):
            yield from _marked(inner)
        if owner.get("cache_control"):
            yield owner


def _places(request: dict[str, Any]) -> Iterator[Place]:
    """Yield the role, the list and the index of each block, in the order in which the model reads them."""
    turns = ((message["role"], message["content"]) for message in request["messages"])
    for role, blocks in (("system", request.get("system", [])), *turns):
        for at in range(len(blocks)):
            yield role, blocks, at

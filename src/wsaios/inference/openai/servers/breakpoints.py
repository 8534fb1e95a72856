"""Mark the shared start of a chat request for models that cache only up to a marker: newer GPTs, and Claude.

The second request with a shared start writes it to the cache, and later ones wait up to 5 seconds for that. Text that
no earlier request had is never written, so rows that share nothing pay the plain price. A request is left as it is if
it has ``prompt_cache_options``, ``cache_control``, a breakpoint of its own or the result of a tool.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.inference.formats.model_rules import Rules
from wsaios.inference.formats.refusals import BREAKPOINT, CACHE_CONTROL, CACHE_OPTIONS
from wsaios.inference.shared_starts import MAX_MARKERS, Marker, Place, SharedStarts

_MIN_BYTES: Final = 2048
"""A shorter prompt is too short to be cached, even if each two bytes are a token."""


def preamble_of(body: Mapping[str, Any]) -> list[Any]:
    """Return what the model reads before the messages."""
    return [body.get("tools"), body.get("response_format")]


def places_of(messages: list[dict[str, Any]]) -> list[Place]:
    """Return the parts of all messages, in new lists. A content that is a text becomes one part."""
    places: list[Place] = []
    for message in messages:
        content = message.get("content")
        parts = [*content] if isinstance(content, list) else [{"type": "text", "text": content or ""}]
        places += [(message["role"], parts, at) for at in range(len(parts))]
    return places


def with_breakpoints(body: dict[str, Any], starts: SharedStarts, rules: Rules) -> tuple[dict[str, Any], list[Marker]]:
    """Return a request in which only the text that earlier ones had too is written to the cache, and its markers.

    A short request stays as it is. So does one with cache settings of its own, and an agent's conversation, whose next
    turn reads what the provider writes by default.
    """
    messages = body["messages"]
    has_settings = CACHE_OPTIONS in body or any(CACHE_CONTROL in owner for owner in (body, *messages))
    if has_settings or is_short(body) or any(message["role"] == "tool" for message in messages):
        return body, []
    places = places_of(messages)
    if not all(is_plain(parts[at]) for _, parts, at in places):
        return body, []
    # A conversation that grows is read at the marker of its turn before, so there may be several.
    candidates = starts.markers(preamble_of(body), places, may_divide=True)
    markers = [marker for marker in candidates if marker.place[1][marker.place[2]].get("text") != ""][-MAX_MARKERS:]
    field = CACHE_CONTROL if rules.cache_control else BREAKPOINT
    for marker in reversed(markers):
        marker.put(field, {"type": "ephemeral"} if rules.cache_control else {"mode": "explicit"})
    contents = (parts for _, parts, at in places if not at)
    marked = []
    for message in messages:
        parts = [] if message.get("content") == [] else next(contents)
        marked.append(message | {"content": parts} if any(field in part for part in parts) else message)
    # Claude writes nothing that is not marked, but GPT has to be told so.
    options = {} if rules.cache_control else {CACHE_OPTIONS: {"mode": "explicit"}}
    return body | {"messages": marked} | options, markers


def is_short(body: Mapping[str, Any]) -> bool:
    """Return whether a prompt is certainly too short to be cached."""
    return len(msgspec.json.encode([preamble_of(body), body["messages"]])) < _MIN_BYTES


def is_plain(part: object) -> bool:
    """Return whether a part of a message is well formed, and has no cache marker."""
    if not isinstance(part, dict) or BREAKPOINT in part or CACHE_CONTROL in part:
        return False
    return isinstance(part.get("text" if part.get("type") == "text" else "type"), str)

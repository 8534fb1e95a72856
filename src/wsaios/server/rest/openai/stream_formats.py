"""Write the chunks of a streamed answer, and its end, as Server-Sent Events."""

from typing import Any, Final, Protocol

import msgspec

from wsaios.inference.formats.responses_api.events import failure_events
from wsaios.server.rest.event_stream import KEEP_ALIVE


class _Event(msgspec.Struct):
    type: str
    response: Any = None
    item: Any = None


_EVENT: Final = msgspec.json.Decoder(_Event)


class StreamFormat(Protocol):
    """Writes one stream. `keep_alive` is what it sends while no chunk comes."""

    keep_alive: bytes

    def events(self, chunks: list[bytes]) -> bytes:
        """Return the events for one or more chunks."""

    def end(self) -> bytes:
        """Return the last events of a stream whose chunks have all arrived."""

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last events of a stream that failed with this error response."""


class ChatFormat:
    """The events of the chat and completions APIs, which have no names."""

    keep_alive = KEEP_ALIVE

    def events(self, chunks: list[bytes]) -> bytes:
        """Return an event for each JSON chunk. There must be at least one."""
        return b"data: %s\n\n" % b"\n\ndata: ".join(chunks)

    def end(self) -> bytes:
        """Return the last event of a stream whose chunks have all arrived."""
        return b"data: [DONE]\n\n"

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last event of a stream that failed with this error response."""
        return self.events([msgspec.json.encode(document)])


class ResponsesFormat:
    """The events of one stream of the Responses API, which are named and numbered. The last chunk ends it."""

    keep_alive = KEEP_ALIVE

    def __init__(self) -> None:
        self._sent = 0
        self._response: dict[str, Any] = {}
        self._items: list[Any] = []

    def events(self, chunks: list[bytes]) -> bytes:
        """Return an event for each JSON chunk."""
        self._sent += len(chunks)
        events = [_EVENT.decode(chunk) for chunk in chunks]
        for event in events:
            if isinstance(event.response, dict):
                self._response = event.response
            elif event.type == "response.output_item.done":
                self._items.append(event.item)
        # The type may be a provider's, and a line break in it would start another event.
        names = (b"".join(event.type.encode().split()) for event in events)
        return b"".join(
            b"event: %s\ndata: %s\n\n" % name_and_chunk for name_and_chunk in zip(names, chunks, strict=True)
        )

    def end(self) -> bytes:
        """Return no further event."""
        return b""

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last events of a stream that failed with this error response."""
        events = failure_events(document["error"], self._response | {"output": self._items}, self._sent)
        # A stream that failed while it waited has no response that could have failed.
        return self.events([msgspec.json.encode(event) for event in (events if self._sent else events[:1])])

"""Write the chunks of a streamed answer, and its end, as Server-Sent Events."""

from typing import Any, Final

import msgspec

from wsaios.inference.formats.responses_api.events import error_event


class _Event(msgspec.Struct):
    type: str


_EVENT: Final = msgspec.json.Decoder(_Event)


class ChatFormat:
    """The events of the chat and completions APIs, which have no names."""

    END: Final = b"data: [DONE]\n\n"

    def events(self, chunks: list[bytes]) -> bytes:
        """Return an event for each JSON chunk."""
        return b"".join(b"data: %s\n\n" % each for each in chunks)

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last event of a stream that failed with this error response."""
        return self.events([msgspec.json.encode(document)])


class ResponsesFormat:
    """The events of one stream of the Responses API, which are named and numbered. The last chunk ends it."""

    END: Final = b""

    def __init__(self) -> None:
        self._sent = 0

    def events(self, chunks: list[bytes]) -> bytes:
        """Return an event for each JSON chunk."""
        self._sent += len(chunks)
        # The type may be a provider's, and a line break in it would start another event.
        names = (b"".join(_EVENT.decode(each).type.encode().split()) for each in chunks)
        return b"".join(b"event: %s\ndata: %s\n\n" % each for each in zip(names, chunks, strict=True))

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last event of a stream that failed with this error response."""
        return self.events([msgspec.json.encode(error_event(document["error"], self._sent))])

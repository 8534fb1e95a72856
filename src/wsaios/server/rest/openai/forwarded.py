"""Read a stream from the leader, for the caller of a standby.

Each second, a standby checks that the service at the leader's address is the one that recorded that address.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import msgspec
from starlette.responses import Response

from wsaios.kernel.errors import TaskFailed
from wsaios.server.rest.leader_link import CONNECTION_ERRORS
from wsaios.server.rest.online_calls import OnlineCall
from wsaios.server.rest.openai.stream_formats import StreamFormat
from wsaios.server.rest.routing import Call

_REQUEST_HEADERS: Final = ("traceparent", "tracestate")
_RESPONSE_HEADERS: Final = ("content-type", "retry-after", "retry-after-ms", "x-should-retry", "www-authenticate")
_EVENT_END: Final = b"\n\n"


class LeaderRefusal(Exception):
    """The leader answered with an error status. The caller gets that `response`."""

    def __init__(self, response: Response) -> None:
        super().__init__(response.status_code)
        self.response = response


def is_forwardable(call: Call) -> bool:
    """Return whether a streamed call can go to the leader. A client certificate cannot be passed on."""
    return call.gateway.leader.may_forward(call.request.headers) and call.credentials[1] is None


class ForwardedStream:
    """One stream and its format. Its chunks are whole events, including the one that ends the stream."""

    def __init__(self, call: Call, online: OnlineCall, stream_format: StreamFormat) -> None:
        self.keep_alive = stream_format.keep_alive
        self._call = call
        self._online = online
        self._format = stream_format

    def events(self, chunks: list[bytes]) -> bytes:
        """Return the events that `chunks` has yielded."""
        return b"".join(chunks)

    def end(self) -> bytes:
        """Return no further event."""
        return b""

    def failure(self, document: dict[str, Any]) -> bytes:
        """Return the last events of a stream that failed on this side."""
        return self._format.failure(document)

    async def chunks(self) -> AsyncGenerator[list[bytes]]:
        """Yield as `OnlineCalls.answer` does, which answers instead if the request could not be sent.

        Raises:
            LeaderRefusal: the call failed before its first chunk.
            TaskFailed: the connection was lost after the request had been sent.
        """
        given = self._call.request.headers
        headers = {name: given[name] for name in _REQUEST_HEADERS if name in given}
        headers["authorization"] = f"Bearer {self._call.credentials[0]}"
        body = msgspec.json.encode(self._online.body | {"stream": True})
        try:
            response = await self._call.gateway.leader.post(self._online.url, body, headers)
            async with aclosing(self._through_ledger() if response is None else self._read(response)) as source:
                async for events in source:
                    yield events
        except CONNECTION_ERRORS:
            reason = "the connection to the leading service was lost before the answer was complete"
            raise TaskFailed("", "failed", "ConnectionDropped", reason) from None

    async def _read(self, response: aiohttp.ClientResponse) -> AsyncGenerator[list[bytes]]:
        async with response:
            if response.status != HTTPStatus.OK:
                headers = {name: response.headers[name] for name in _RESPONSE_HEADERS if name in response.headers}
                raise LeaderRefusal(Response(await response.read(), response.status, headers))
            unfinished = b""
            async for data in response.content.iter_any():
                *events, unfinished = (unfinished + data).split(_EVENT_END)
                # A keep-alive comment has no data.
                chunks = [chunk for event in events if (chunk := event.partition(b"data: ")[2])]
                yield [self._format.events(chunks)] if chunks else []

    async def _through_ledger(self) -> AsyncGenerator[list[bytes]]:
        async with aclosing(self._call.gateway.online.answer(self._call.guard, self._online)) as answer:
            async for chunks in answer:
                yield [self._format.events(chunks)] if chunks else []
        yield [self._format.end()]

"""One request of a front end, as the parent's ASGI app sees it."""

import asyncio
from typing import Final

from starlette import types as asgi

from wsaios.server.front_ends.messages import Link, Receive, Request, ResponseBody, ResponseStart
from wsaios.server.rest.bodies import HAS_ARRIVED

WINDOW_BYTES: Final = 256 << 10
"""A route that has sent this much waits until its caller has taken it."""
_DISCONNECT: Final = {"type": "http.disconnect"}


def scope_of(request: Request) -> asgi.Scope:
    """Return the scope that the front end's server gave the request."""
    scope: asgi.Scope = {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.3"},
        "http_version": request.http_version,
        "method": request.method,
        "scheme": request.scheme,
        "root_path": "",
        "path": request.path,
        "raw_path": request.raw_path,
        "query_string": request.query_string,
        "headers": request.headers,
        "client": request.client,
        "server": request.server,
        "extensions": request.extensions,
        "state": {},
    }
    if request.body is not None:
        scope[HAS_ARRIVED] = True
    return scope


class Exchange:
    """ASGI's `receive` and `send` for one request. As in uvicorn, `send` does nothing once the caller has left.

    Attributes:
        is_complete: The whole response has been sent.
    """

    def __init__(self, link: Link, request_id: int, body: bytes | None) -> None:
        self._link = link
        self._id = request_id
        self._event: asgi.Message | None = None
        if body is not None:
            self._event = {"type": "http.request", "body": body, "more_body": False}
        self._has_asked = False
        self._unconfirmed_bytes = 0
        self._waiters: list[asyncio.Future[None]] = []
        self._is_over = False
        self.is_complete = False

    async def receive(self) -> asgi.Message:
        """Return the next part of the body; after the last, wait until the response ends or the caller leaves."""
        while not self._is_over:
            if (event := self._event) is not None:
                self._event = None
                return event
            if not self._has_asked:
                self._has_asked = True
                self._link.send(Receive(self._id))
            await self._next_change()
        return dict(_DISCONNECT)

    async def send(self, event: asgi.Message) -> None:
        """Send the start of the response, or a part of its body."""
        if self._is_over:
            return
        if event["type"] == "http.response.start":
            self._link.send(ResponseStart(self._id, int(event["status"]), list(event.get("headers", ()))))
            return
        data = event.get("body", b"")
        more = event.get("more_body", False)
        for start in range(0, len(data) or 1, WINDOW_BYTES):
            if not await self._wait_for_room():
                return
            end = start + WINDOW_BYTES
            part = data[start:end]
            self._unconfirmed_bytes += len(part)
            wants_receipt = self._unconfirmed_bytes >= WINDOW_BYTES
            self._link.send(ResponseBody(self._id, part, more or end < len(data), wants_receipt))
        if not more:
            self.is_complete = True
            self.end()

    def on_received(self, event: asgi.Message) -> None:
        """Take the event that `receive` has asked for."""
        self._has_asked = False
        if event == _DISCONNECT:
            self._is_over = True
        else:
            self._event = event
        self._wake()

    def on_sent(self) -> None:
        """Let `send` continue."""
        self._unconfirmed_bytes = 0
        self._wake()

    def end(self) -> None:
        """Report a disconnection from now on, and send nothing more."""
        self._is_over = True
        self._wake()

    async def _wait_for_room(self) -> bool:
        """Wait until more may be sent. Return False if the caller has left."""
        while self._unconfirmed_bytes >= WINDOW_BYTES and not self._is_over:
            await self._next_change()
        return not self._is_over

    def _next_change(self) -> asyncio.Future[None]:
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.append(waiter)
        return waiter

    def _wake(self) -> None:
        while self._waiters:
            waiter = self._waiters.pop()
            if not waiter.done():
                waiter.set_result(None)

"""Close connections whose requests arrive too slowly. uvicorn limits only the idle time between requests."""

import asyncio
from typing import Any, Final

from wsaios.server.declined_upgrades import UpgradeDecliningProtocol
from wsaios.server.rest.bodies import HAS_ARRIVED

HEADERS_S: Final = 30.0
MAX_HEADER_BYTES: Final = 1 << 20
_TIMED_OUT: Final = b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"
_TOO_LARGE: Final = b"HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n"


class TimedProtocol(UpgradeDecliningProtocol):
    """Limits the wait for a request's headers, and for the rest of a body that was answered without being read.

    While a route reads a body, `rest.bodies` limits the wait.
    """

    _timer: asyncio.TimerHandle | None = None
    _arriving = _in_headers = False
    _header_bytes = 0

    def connection_made(self, transport: Any) -> None:
        """Start waiting for the first request."""
        super().connection_made(transport)
        self._start_timer()

    def connection_lost(self, exc: Exception | None) -> None:
        """Stop waiting."""
        self._stop_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        """Parse the data. Most requests arrive whole, and need no timer."""
        super().data_received(data)
        if self._in_headers:
            self._header_bytes += len(data)
            if self._header_bytes > MAX_HEADER_BYTES:
                self._close(_TOO_LARGE)
                return
        # Empty lines begin no request, but they end uvicorn's wait for an idle connection.
        if (self._arriving or bytes(data).isspace()) and self._is_idle():
            self._start_timer()

    def on_message_begin(self) -> None:
        """Note that a request has begun."""
        self._arriving = self._in_headers = True
        self._header_bytes = 0
        super().on_message_begin()

    def on_headers_complete(self) -> None:
        """Leave the request to its route."""
        self._in_headers = False
        self._stop_timer()
        super().on_headers_complete()

    def on_message_complete(self) -> None:
        """Note that the whole request has arrived."""
        self._arriving = False
        self.scope[HAS_ARRIVED] = True  # type: ignore[typeddict-unknown-key]  # ASGI lets a server add keys
        self._stop_timer()
        super().on_message_complete()

    def _is_idle(self) -> bool:
        return bool(getattr(self.cycle, "response_complete", True))  # there is no cycle before the first request

    def _start_timer(self) -> None:
        if self._timer is None:
            self._timer = self.loop.call_later(HEADERS_S, self._close, _TIMED_OUT)

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _close(self, answer: bytes) -> None:
        if self._in_headers and self._is_idle() and not self.transport.is_closing():
            self.transport.write(answer)
        self.transport.close()

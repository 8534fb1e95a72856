"""Read the body of a request that offers another protocol, as Java's client offers HTTP/2 with ``Upgrade: h2c``.

A server may ignore the offer. But uvicorn's parser takes all that follows the headers for the new protocol, so the
route would get an empty body. Such a request is therefore parsed a second time, without the offer.
"""

from typing import Any, Final

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

_BODY_HEADERS: Final = (b"content-length", b"transfer-encoding")


class _Parser(httptools.HttpRequestParser):
    """Hands the data to its protocol's `parse`, which uvicorn has no other place to call."""

    def __init__(self, protocol: UpgradeDecliningProtocol) -> None:
        super().__init__(protocol)
        self._protocol = protocol
        # As uvicorn sets for its own parser: a request with `Connection: close` is answered, whatever follows it.
        self.set_dangerous_leniencies(lenient_data_after_close=True)

    def feed_data(self, data: Any) -> None:
        self._protocol.parse(data)


class UpgradeDecliningProtocol(HttpToolsProtocol):
    """Answers a request that has a body and an offer to upgrade as if it had no offer."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.parser = _Parser(self)
        self._head_to_parse_again = b""

    def parse(self, received: bytes | memoryview) -> None:
        """Parse received data. If the parser stops at an offer that is declined, continue with a new parser."""
        data = received
        while True:
            try:
                httptools.HttpRequestParser.feed_data(self.parser, data)
            except httptools.HttpParserUpgrade as offer:
                (head_end,) = offer.args
                rest = data[head_end:]
                if not self._head_to_parse_again:
                    # uvicorn continues at this offset in what it has received.
                    raise httptools.HttpParserUpgrade(len(received) - len(rest)) from None
                data = self._head_to_parse_again + rest
                self._head_to_parse_again = b""
                self.parser = _Parser(self)
            else:
                return

    def on_headers_complete(self) -> None:
        """Start the request's route, unless the request has to be parsed again."""
        if self.parser.should_upgrade() and self._has_offer_and_body():
            self._head_to_parse_again = self._head_without_offer()
        else:
            super().on_headers_complete()

    def on_message_complete(self) -> None:
        """End the request's body, unless the request has to be parsed again."""
        if not self._head_to_parse_again:
            super().on_message_complete()

    def _has_offer_and_body(self) -> bool:
        names = {name for name, _ in self.headers}
        return b"upgrade" in names and not names.isdisjoint(_BODY_HEADERS)

    def _head_without_offer(self) -> bytes:
        version = self.parser.get_http_version().encode()
        request_line = b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, version)
        headers = [b"%b: %b" % (name, value) for name, value in self.headers if name != b"upgrade"]
        return b"\r\n".join([request_line, *headers, b"", b""])

"""The HTTP requests of batch APIs."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus
from typing import IO, Any, Final

import aiohttp
import msgspec

from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.client import HttpClient
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.openai.response_body import NOT_SUCCESSFUL, document_of
from wsaios.kernel.codec.foreign_json import decode_foreign

SILENCE_S: Final = 120.0
"""How long a request may take, or a download may stall. Each megabyte that is sent adds `_S_PER_MEGABYTE`."""
_S_PER_MEGABYTE: Final = 10.0
_NONE: Final[Mapping[str, str]] = {}


class BatchHttp(HttpClient):
    """A connection pool that raises the errors of an `HttpClient`, and never repeats a POST."""

    def __init__(self) -> None:
        super().__init__(SILENCE_S, lambda _: None)

    async def get(self, server: Server, path: str, **query: str) -> dict[str, Any]:
        """Return the JSON object at a path."""
        async with self._request(server, "GET", path, query=query) as response:
            return _object_in(server, response, await response.read())

    async def send(
        self,
        server: Server,
        path: str,
        data: bytes,
        kind: str = "application/json",
        *,
        headers: Mapping[str, str] = _NONE,
        query: Mapping[str, str] = _NONE,
    ) -> dict[str, Any]:
        """Post a body of the media type `kind`, and return the JSON object in the response."""
        async with self._request(
            server, "POST", path, data, {"content-type": kind, **headers}, query=query
        ) as response:
            return _object_in(server, response, await response.read())

    async def post_for_headers(
        self, server: Server, path: str, data: bytes, headers: Mapping[str, str]
    ) -> Mapping[str, str]:
        """Post JSON, and return the headers of the response, whose body may be empty."""
        async with self._request(server, "POST", path, data, headers) as response:
            return response.headers

    async def delete(self, server: Server, path: str) -> None:
        """Delete what is at a path, unless it is gone already."""
        try:
            async with self._request(server, "DELETE", path):
                pass
        except ApiError as error:
            if error.status_code != HTTPStatus.NOT_FOUND:
                raise

    async def download(self, server: Server, path: str, file: IO[bytes], **query: str) -> None:
        """Append the lines at a path to a file."""
        async with self._request(server, "GET", path, query=query, long=True) as response:
            while True:
                async with asyncio.timeout(SILENCE_S):
                    chunk = await response.content.readany()
                if not chunk:
                    break
                file.write(chunk)
        file.write(b"\n")

    @asynccontextmanager
    async def _request(
        self,
        server: Server,
        method: str,
        path: str,
        data: bytes = b"",
        headers: Mapping[str, str] = _NONE,
        *,
        query: Mapping[str, str] = _NONE,
        long: bool = False,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        try:
            async with (
                asyncio.timeout(SILENCE_S + _S_PER_MEGABYTE * len(data) / 1e6) as limit,
                await self._open(server, method, path, data, headers, query=query) as response,
            ):
                if response.status >= NOT_SUCCESSFUL:
                    document_of(server, response, await response.read())
                if long:
                    limit.reschedule(None)
                yield response
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None


def _object_in(server: Server, response: aiohttp.ClientResponse, data: bytes) -> dict[str, Any]:
    """Return the JSON object in a response. The ``error`` of one of Google's operations is not the request's."""
    with suppress(msgspec.DecodeError):
        match decode_foreign(data):
            case {"name": str(), "metadata": dict()} as operation:
                return dict(operation)
    return document_of(server, response, data)

"""The HTTP requests of batch APIs."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import IO, Any, Final

import aiohttp

from wsaios.inference.openai.client import HttpClient
from wsaios.inference.openai.documents import NOT_SUCCESSFUL, document_of
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.openai.server import Server

SILENCE_S: Final = 120.0
"""How long a request may take, or a download may stall. Each megabyte that is sent adds `_S_PER_MEGABYTE`."""
_S_PER_MEGABYTE: Final = 10.0


class BatchHttp(HttpClient):
    """A connection pool that raises the errors of an `HttpClient`, and never repeats a POST."""

    def __init__(self) -> None:
        super().__init__(SILENCE_S, lambda _: None)

    async def get(self, server: Server, path: str, **query: str) -> dict[str, Any]:
        """Return the JSON object at a path."""
        async with self._request(server, "GET", path, query=query) as response:
            return document_of(server, response, await response.read())

    async def send(self, server: Server, path: str, data: bytes, kind: str = "application/json") -> dict[str, Any]:
        """Post a body of the media type `kind`, and return the JSON object in the response."""
        async with self._request(server, "POST", path, data, kind) as response:
            return document_of(server, response, await response.read())

    async def delete(self, server: Server, path: str) -> None:
        """Delete what is at a path, unless it is gone already."""
        try:
            async with self._request(server, "DELETE", path):
                pass
        except ApiError as error:
            if error.status_code != HTTPStatus.NOT_FOUND:
                raise

    async def download(self, server: Server, path: str, file: IO[bytes]) -> None:
        """Append the lines at a path to a file."""
        async with self._request(server, "GET", path, long=True) as response:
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
        kind: str = "application/json",
        *,
        query: Mapping[str, str] | None = None,
        long: bool = False,
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        try:
            async with (
                asyncio.timeout(SILENCE_S + _S_PER_MEGABYTE * len(data) / 1e6) as limit,
                await self._open(server, method, path, data, {"content-type": kind}, query=query) as response,
            ):
                if response.status >= NOT_SUCCESSFUL:
                    document_of(server, response, await response.read())
                if long:
                    limit.reschedule(None)
                yield response
        except (aiohttp.ClientError, TimeoutError) as error:
            raise self._translated(server, error) from None

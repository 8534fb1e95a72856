"""Send chat requests to a server that speaks Anthropic's Messages API."""

import time
from collections import defaultdict
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any, Final

import aiohttp

from wsaios.inference.anthropic.allowance import Allowance
from wsaios.inference.anthropic.prompt_cache import PromptCache
from wsaios.inference.anthropic.requests import messages_request
from wsaios.inference.anthropic.responses import ChatChunks, chat_response
from wsaios.inference.backend import OnAllowance
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.openai.client import HttpClient
from wsaios.inference.openai.server import Server

_CHAT: Final = "/chat/completions"
_MESSAGES: Final = "/messages"


class MessagesClient(HttpClient):
    """Takes chat requests and returns chat responses. One that has no translation raises `InvalidRequest`, unsent."""

    def __init__(self, timeout_s: float, on_allowance: OnAllowance) -> None:
        super().__init__(timeout_s, on_allowance)
        self._allowance = Allowance(on_allowance)
        self._caches = defaultdict[tuple[str, str], PromptCache](PromptCache)

    async def post(self, server: Server, path: str, body: Mapping[str, Any]) -> Any:
        """Send a request and return the translated response."""
        request, cache = _translated(path, body), self._caches[server.base_url, server.model]
        async with cache.written(cache.mark(request)):
            response = chat_response(await super().post(server, _MESSAGES, request), int(time.time()))
        self._allowance.count(response.get("usage"))
        return response

    async def events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any, None]:
        """Send a request and yield the translated chunks, then None if the answer has ended."""
        request, chunks = _translated(path, body) | {"stream": True}, ChatChunks(int(time.time()))
        self._caches[server.base_url, server.model].mark(request)
        async with aclosing(super().events(server, _MESSAGES, request)) as events:
            async for event in events:
                if event is None:
                    continue
                # A server that does not stream answers with the whole message.
                whole = event.get("type") == "message"
                if chunk := chat_response(event, int(time.time())) if whole else chunks.chunk_of(event):
                    self._allowance.count(chunk.get("usage") if whole or chunks.stopped else None)
                    yield chunk
                if whole or (chunks.stopped and event.get("type") == "message_stop"):
                    yield None

    def _read_limits(self, response: aiohttp.ClientResponse) -> None:
        super()._read_limits(response)
        self._allowance.read(response.headers)


def _translated(path: str, body: Mapping[str, Any]) -> dict[str, Any]:
    if path != _CHAT:
        raise InvalidRequest(f"a model of the anthropic backend answers chat requests, but not /v1{path}")
    return messages_request(body)

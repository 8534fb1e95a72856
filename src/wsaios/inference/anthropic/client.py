"""Send chat requests to a server that speaks Anthropic's Messages API."""

import re
import time
from collections import defaultdict
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any, Final

import aiohttp
import msgspec
from msgspec.structs import replace

from wsaios.inference.anthropic.allowance import Allowance
from wsaios.inference.anthropic.joined_message import JoinedMessage
from wsaios.inference.anthropic.native import NativeEvents
from wsaios.inference.anthropic.prompt_cache import PromptCache
from wsaios.inference.anthropic.requests import Translation, translate
from wsaios.inference.anthropic.responses import ChatChunks, chat_response
from wsaios.inference.anthropic.rules import is_known
from wsaios.inference.backend import OnAllowance
from wsaios.inference.conversation_memory import current_caller
from wsaios.inference.endpoints.server import Server
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.native_messages import NATIVE_MESSAGE, NATIVE_REQUEST
from wsaios.inference.openai.answers import summary_of
from wsaios.inference.openai.client import HttpClient
from wsaios.kernel.ports.model import UnusableAnswer

_CHAT: Final = "/chat/completions"
_MESSAGES: Final = "/messages"
_FENCED: Final = re.compile(r"```(?:json)?\n(.*)```", re.DOTALL)


class MessagesClient(HttpClient):
    """Takes chat requests and returns chat responses. One that has no translation raises `InvalidRequest`, unsent."""

    def __init__(self, timeout_s: float, on_allowance: OnAllowance) -> None:
        super().__init__(timeout_s, on_allowance)
        self._allowance = Allowance(on_allowance)
        self._caches = defaultdict[tuple[str, str], PromptCache](PromptCache)
        self._answered_models: dict[tuple[str, str], str] = {}

    async def post(self, server: Server, path: str, body: Mapping[str, Any]) -> Any:
        """Send a request and return the translated response."""
        return await self._whole(server, body, *self._prepared(server, path, body))

    def events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Send a request and yield the translated chunks, then None if the answer has ended."""
        translation, _ = self._prepared(server, path, body)
        native = NativeEvents(server.key) if body.get(NATIVE_REQUEST) else None
        return self._chunks(server, body, translation, native)

    async def preview_events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield chunks, but share the prompt cache as `post` does. An answer that may need cleaning up comes whole."""
        translation, prefix = self._prepared(server, path, body)
        if translation.demands.answer is not None:
            yield await self._whole(server, body, translation, prefix)
            yield None
            return
        cache = self._caches[server.base_url, server.model]
        native = JoinedMessage() if body.get(NATIVE_REQUEST) else None
        async with aclosing(self._chunks(server, body, translation, native)) as chunks:
            # Other requests can read the cached prefix as soon as the response has begun.
            async with cache.written(prefix):
                first: Any = await anext(chunks, {})
            yield first
            async for chunk in chunks:
                yield chunk

    async def _whole(
        self, server: Server, body: Mapping[str, Any], translation: Translation, prefix: int | None
    ) -> Any:
        async with self._caches[server.base_url, server.model].written(prefix):
            message = await super().post(server, _MESSAGES, translation.request)
        if translation.demands.answer is not None:
            _remove_code_fences(message)
        response = _response_of(message, body, translation)
        await self._finish(server, translation, message["content"], response)
        return response

    async def _chunks(
        self,
        server: Server,
        body: Mapping[str, Any],
        translation: Translation,
        native: NativeEvents | JoinedMessage | None,
    ) -> AsyncGenerator[Any]:
        request = translation.request | {"stream": True}
        chunks = ChatChunks(int(time.time()), translation.demands.instruction, with_tools="tools" in request)
        async with aclosing(super().events(server, _MESSAGES, request)) as events:
            async for event in events:
                if event is None:
                    continue
                # A server that does not stream answers with the whole message.
                whole = event.get("type") == "message"
                chunk = _response_of(event, body, translation) if whole else chunks.chunk_of(event)
                if chunk and (whole or chunks.stopped):
                    await self._finish(server, translation, event["content"] if whole else chunks.content(), chunk)
                if native and not whole:
                    chunk = native.chunk_with(event, chunk)
                if chunk:
                    yield chunk
                if whole or (chunks.stopped and event.get("type") == "message_stop"):
                    yield None

    def _prepared(self, server: Server, path: str, body: Mapping[str, Any]) -> tuple[Translation, int | None]:
        """Return the translation with our cache markers, and the prefix that `PromptCache.mark` returns."""
        if path != _CHAT:
            raise InvalidRequest(f"a model of the anthropic backend answers chat requests, but not /v1{path}")
        caller = current_caller.get()
        cache = self._caches[server.base_url, server.model]
        # A deployment's name is only a first guess at its model.
        model = self._answered_models.get((server.base_url, server.model), server.model)
        translation = translate(body, model, caller.recall)
        return translation, cache.mark(translation.request, may_divide=not (caller.online or translation.conversation))

    async def _finish(
        self, server: Server, translation: Translation, content: list[dict[str, Any]], last: dict[str, Any]
    ) -> None:
        """Count, check and remember an answer. `last` is its chat response, or its last chunk.

        Raises:
            UnusableAnswer: it does not do what the request demanded.
        """
        self._allowance.count(last.get("usage"))
        if isinstance(model := last.get("model"), str) and is_known(model):
            self._answered_models[server.base_url, server.model] = model
        caller = current_caller.get()
        (choice,) = last["choices"]
        if choice["finish_reason"] in {"stop", "tool_calls"} and (
            problem := await translation.demands.problem_of(content, caller)
        ):
            raise UnusableAnswer(server.key.redact(problem), replace(summary_of(last), value=""))
        if blocks := (choice.get("message") or choice["delta"]).get("thinking_blocks"):
            for key in translation.keys_of([block for block in content if block["type"] == "tool_use"]):
                caller.remember(key, blocks)

    def _read_limits(self, response: aiohttp.ClientResponse) -> None:
        super()._read_limits(response)
        self._allowance.read(response.headers)


def _response_of(message: dict[str, Any], body: Mapping[str, Any], translation: Translation) -> dict[str, Any]:
    response = chat_response(message, int(time.time()), translation.demands.instruction)
    if body.get(NATIVE_REQUEST):
        response["choices"][0]["message"][NATIVE_MESSAGE] = msgspec.json.encode(message).decode()
    return response


def _remove_code_fences(message: dict[str, Any]) -> None:
    """Leave only the JSON of an answer that was asked for in words."""
    if isinstance(message.get("content"), list):
        for block in message["content"]:
            if isinstance(block, dict) and (match := _FENCED.fullmatch(str(block.get("text")).strip())):
                block["text"] = match[1].strip()

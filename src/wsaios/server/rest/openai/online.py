"""Chat completions, responses, completions and embeddings, answered while the caller waits."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any, Final, TypeVar

import msgspec
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from wsaios.inference.formats import responses
from wsaios.inference.formats.requests import CHAT, COMPLETIONS, EMBEDDINGS, INPUT_FIELDS, RESPONSES, check_request
from wsaios.kernel.errors import InvalidInput, TaskFailed, WsaiosError
from wsaios.kernel.ports.model import RESPONSE_LABEL
from wsaios.kernel.task import BULK_TO, PRIORITY_MAX
from wsaios.kernel.usage import QUOTA_USED_UP
from wsaios.server.access.identity import Role
from wsaios.server.rest import event_stream
from wsaios.server.rest.gateway import Waits
from wsaios.server.rest.online_calls import OnlineCall
from wsaios.server.rest.openai.errors import ErrorDetail, ErrorObject, Refusal, error_of, missing
from wsaios.server.rest.openai.models import handler_of
from wsaios.server.rest.openai.routing import openai_routes
from wsaios.server.rest.openai.stream_formats import ChatFormat, ResponsesFormat
from wsaios.server.rest.routing import Call, drop_tracebacks, shutdown_error

routes: Final = openai_routes()
_JSON: Final = "application/json"
_PRODUCES: Final = {_JSON: dict[str, Any]}
_MAX_INPUTS: Final = 2048
_KEEP_ALIVE_S: Final = 15.0
_CLIENT_LEFT: Final = 499
T = TypeVar("T")
Chunks = AsyncGenerator[list[bytes], None]


@routes.add("POST", "/chat/completions", Role.SUBMITTER, model_request=True, produces=_PRODUCES | event_stream.PRODUCES)
async def openai_create_chat_completion(call: Call, body: dict[str, Any]) -> Response:
    """Answer a conversation, whole or as Server-Sent Events."""
    return await _answer(call, CHAT, body)


@routes.add("POST", "/responses", Role.SUBMITTER, model_request=True, produces=_PRODUCES | event_stream.PRODUCES)
async def openai_create_response(call: Call, body: dict[str, Any]) -> Response:
    """Answer a request to the Responses API, whole or as Server-Sent Events."""
    return await _answer(call, RESPONSES, body)


@routes.add("POST", "/completions", Role.SUBMITTER, model_request=True, produces=_PRODUCES | event_stream.PRODUCES)
async def openai_create_completion(call: Call, body: dict[str, Any]) -> Response:
    """Continue one or more prompts, whole or as Server-Sent Events."""
    return await _answer(call, COMPLETIONS, body)


@routes.add("POST", "/embeddings", Role.SUBMITTER, model_request=True, produces=_PRODUCES)
async def openai_create_embeddings(call: Call, body: dict[str, Any]) -> Response:
    """Compute the vectors of one or more texts."""
    return await _answer(call, EMBEDDINGS, body)


async def _answer(call: Call, url: str, body: dict[str, Any]) -> Response:
    """Wait for the first chunk before sending a status, so that an early failure gets its own."""
    online = _checked(call, url, body)
    chunks = _while_authenticated(call, call.gateway.online.answer(call.guard, online))
    try:
        first = await _unless_disconnected(call.request.receive, anext(chunks))
    except TaskFailed as error:
        drop_tracebacks(error)
        status, document = _failure(error)
        return Response(msgspec.json.encode(document), status, _retry_headers(error), _JSON)
    if first is not None and online.streamed:
        return _ChunkStream(first, chunks, ResponsesFormat() if url == RESPONSES else ChatFormat(), call.gateway.waits)
    await chunks.aclose()
    return Response(status_code=_CLIENT_LEFT) if first is None else Response(first[0], media_type=_JSON)


async def _while_authenticated(call: Call, source: Chunks) -> Chunks:
    async with aclosing(source):
        async for chunks in source:
            await call.authenticate_again()
            yield chunks


def _checked(call: Call, url: str, body: dict[str, Any]) -> OnlineCall:
    for name in ("model", INPUT_FIELDS[url]):
        if body.get(name) is None:
            raise missing(name)
    for name, kind, words in (
        ("model", str, "a string"),
        ("stream", bool, "a boolean"),
        ("stream_options", dict, "an object"),
    ):
        if not isinstance(body.get(name), kind | None):
            raise InvalidInput(name, f"must be {words}")
    handler = handler_of(call, body["model"])
    streamed = bool(body.pop("stream", False))
    check_request(url, body)
    if url == EMBEDDINGS:
        _check_embeddings(body, streamed=streamed)
    priority = BULK_TO if body.get("service_tier") == "flex" else PRIORITY_MAX
    call.guard.online = True
    wait_s = call.gateway.online_wait_s(handler)
    return OnlineCall(handler, url, body, streamed, min(priority, call.guard.max_priority), wait_s)


def _check_embeddings(body: dict[str, Any], *, streamed: bool) -> None:
    items = [body["input"]] if isinstance(body["input"], str) else body["input"]
    if streamed:
        raise InvalidInput("stream", "embeddings cannot be streamed")
    if "" in items:
        raise InvalidInput("input", "must not be or contain an empty string")
    if len(items) > _MAX_INPUTS and not isinstance(items[0], int):
        raise InvalidInput("input", f"must have at most {_MAX_INPUTS:,} items")
    if body.get("encoding_format") not in (None, "float", "base64"):
        raise InvalidInput("encoding_format", 'must be "float" or "base64"')


def _failure(error: TaskFailed) -> tuple[int, object]:
    """Return the status and the body for a task that did not succeed."""
    if error.state == "expired":
        return error_of(Refusal(429, "The model is busy; the call did not start in time.", code="rate_limit_exceeded"))
    if error.kind == QUOTA_USED_UP:
        return 429, ErrorObject(ErrorDetail(error.message, "insufficient_quota", code="insufficient_quota"))
    if error.state in {"cancelled", "lost"}:
        return error_of(Refusal(503, f"The call was {error.state} before it finished."))
    return responses.error_response(error.kind, error.message, error.traceback)


def _retry_headers(error: TaskFailed) -> dict[str, str]:
    """Return the headers that say when to try again: the provider's own, if the error is its answer."""
    if error.state == "expired":
        return {"Retry-After": "1"}
    line = error.traceback.partition("\n")[2] if error.traceback.startswith(RESPONSE_LABEL) else ""
    headers = msgspec.json.decode(line or "{}", type=dict[str, str])
    return {name: value for name, value in headers.items() if value.isascii() and value.isprintable()}


async def _unless_disconnected(receive: Receive, work: Awaitable[T]) -> T | None:
    """Return the result of `work`, or cancel it and return None if the caller disconnects first."""
    try:
        async with asyncio.timeout(None) as limit:
            watcher = asyncio.ensure_future(event_stream.on_disconnect(receive, lambda: limit.reschedule(0)))
            try:
                return await work
            finally:
                watcher.cancel()
    except TimeoutError:
        if not limit.expired():
            raise
        return None


class _ChunkStream(Response):
    media_type = event_stream.MEDIA_TYPE

    def __init__(
        self, first: list[bytes], rest: Chunks, stream_format: ChatFormat | ResponsesFormat, waits: Waits
    ) -> None:
        self.init_headers(event_stream.HEADERS)
        self._first = first
        self._rest = rest
        self._format = stream_format
        self._waits = waits

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:  # noqa: ARG002  # ASGI's signature
        async def write(data: bytes) -> None:
            await send({"type": "http.response.body", "body": data, "more_body": True})

        async def keep_alive() -> None:
            while True:
                await asyncio.sleep(_KEEP_ALIVE_S)
                await write(b": keep-alive\n\n")

        async with aclosing(self._rest):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            keeping = asyncio.ensure_future(keep_alive())
            try:
                last = await _unless_disconnected(receive, self._send_chunks(write))
            except asyncio.CancelledError:
                if not self._waits.closed:
                    raise
                last = self._format.failure(msgspec.to_builtins(error_of(shutdown_error())[1]))
            finally:
                keeping.cancel()
        await send({"type": "http.response.body", "body": last or b""})

    async def _send_chunks(self, write: Callable[[bytes], Awaitable[None]]) -> bytes:
        """Send all chunks, and return the event that ends the stream."""
        await write(self._format.events(self._first))
        try:
            async for chunks in self._rest:
                await write(self._format.events(chunks))
        except WsaiosError as error:
            drop_tracebacks(error)
            _, document = _failure(error) if isinstance(error, TaskFailed) else error_of(error)
            return self._format.failure(msgspec.to_builtins(document))
        return self._format.END

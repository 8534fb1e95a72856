"""Answer the HTTP requests of ``useChat``."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Collection
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote

import msgspec
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse

from wsaios.definitions.calls import check_boolean
from wsaios.kernel import errors
from wsaios.kernel.chats.turns import ChatFile
from wsaios.kernel.ids import decode
from wsaios.scheduler.api.chats import last_turns
from wsaios.scheduler.requests import StopChat
from wsaios.sdk.chats import Chat, ChatAddress, address_of
from wsaios.sdk.client.blocking_chat import BlockingChat, async_parts_of
from wsaios.sdk.use_chat.chunks import BrowserMessage
from wsaios.sdk.use_chat.posts import MAX_BODY_BYTES, file_links, link_in, linked_file, take_post
from wsaios.sdk.use_chat.stream import HEADERS, turn_events
from wsaios.sdk.use_chat.view import View

Events = AsyncGenerator[bytes]
_LOADED_TURNS: Final = 100
_PRIVATE: Final = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff"}
_STATUSES: Final[dict[type[Exception], HTTPStatus]] = {
    errors.InvalidInput: HTTPStatus.BAD_REQUEST,
    errors.Forbidden: HTTPStatus.FORBIDDEN,
    errors.IdempotencyConflict: HTTPStatus.CONFLICT,
    errors.NotPossible: HTTPStatus.CONFLICT,
    errors.QuotaExceeded: HTTPStatus.TOO_MANY_REQUESTS,
    errors.RateLimited: HTTPStatus.TOO_MANY_REQUESTS,
    errors.QueueFull: HTTPStatus.TOO_MANY_REQUESTS,
}


async def use_chat(
    chat: Chat | BlockingChat,
    request: Request,
    *,
    show: Collection[str] = (),
    approve: Collection[str] = (),
    reasoning: bool = False,
) -> Response:
    """Answer a request of ``useChat``, in a Starlette or FastAPI route.

    POST sends, edits or regenerates a message, or answers approvals. GET returns the messages of the last 100 turns,
    GET on a path that ends in ``/stream`` follows the last turn from its beginning, and DELETE stops the chat.

    Args:
        chat: The signed-in user's chat. Whoever reaches the route can read it and write to it.
        request: The browser's request.
        show: The tools whose arguments and results the browser gets. Of the others, it only gets the name and state.
        approve: The tools that the browser may approve. It gets their arguments. Other approvals wait for your staff.
        reasoning: Whether the browser gets the model's reasoning, which may quote the results of any tool.
    """
    view = View(_tool_names("show", show), _tool_names("approve", approve), check_boolean("reasoning", reasoning))
    # A form on another site can't send this type, so it can't act with the user's cookies.
    if request.method == "POST" and request.headers.get("content-type", "").partition(";")[0] != "application/json":
        return PlainTextResponse("The body must be application/json.", HTTPStatus.UNSUPPORTED_MEDIA_TYPE)
    body = bytearray()
    if request.method == "POST":
        async for data in request.stream():
            body += data
            if len(body) > MAX_BODY_BYTES:
                return PlainTextResponse("The request is too large. Reload the page.", HTTPStatus.CONTENT_TOO_LARGE)
    own, run = async_parts_of(chat) if isinstance(chat, BlockingChat) else (chat, _here)
    try:
        answer = await run(respond(address_of(own), view, request, bytes(body)))
    except tuple(_STATUSES) as error:
        status = next(status for kind, status in _STATUSES.items() if isinstance(error, kind))
        return PlainTextResponse(str(error), status, _PRIVATE)
    if isinstance(answer, Response):
        return answer
    events = answer if run is _here else _from_other_loop(answer, run)
    return StreamingResponse(events, headers=HEADERS, media_type="text/event-stream")


async def respond(chat: ChatAddress, view: View, request: Request, body: bytes) -> Response | Events:
    """Return the response to a request, or the events of its stream. Raises the errors of the chat's methods."""
    if request.method == "POST":
        return await take_post(chat, view, body)
    if request.method == "DELETE":
        await chat.ask(StopChat(chat.tenant, chat.name))
        return Response(status_code=HTTPStatus.NO_CONTENT)
    if request.method == "GET":
        return await _read(chat, view, request)
    return Response(status_code=HTTPStatus.METHOD_NOT_ALLOWED, headers={"Allow": "GET, POST, DELETE"})


async def _read(chat: ChatAddress, view: View, request: Request) -> Response | Events:
    query = request.scope.get("query_string", b"").decode("latin-1")
    if link := link_in(query):
        return file_response(*await linked_file(chat, link))
    if request.scope["path"].endswith("/stream"):
        # A turn that has ended is sent too, since it may have been open when the browser last heard of it.
        for turn in await last_turns(chat.ask, chat.tenant, chat.name, 1):
            return turn_events(chat, decode(turn.task), view, BrowserMessage(), {})
        return Response(status_code=HTTPStatus.NO_CONTENT)
    # A file's link is this address with one more parameter, so it needs no route of its own.
    address = f"{quote(request.scope['path'])}?{query}&" if query else f"{quote(request.scope['path'])}?"
    messages: list[dict[str, Any]] = []
    for turn in await last_turns(chat.ask, chat.tenant, chat.name, _LOADED_TURNS):
        messages += view.messages(turn, [f"{address}file={link}" for link in file_links(turn)])
    return Response(msgspec.json.encode(messages), headers=_PRIVATE, media_type="application/json")


def file_response(file: ChatFile, content: bytes) -> Response:
    """Return a message's file as a download. A page can still show it in an ``img`` element."""
    disposition = f"attachment; filename*=UTF-8''{quote(file.name, safe='')}"
    return Response(content, headers={"Content-Disposition": disposition, **_PRIVATE}, media_type=file.media_type)


def _tool_names(option: str, names: object) -> frozenset[str]:
    if isinstance(names, str) or not isinstance(names, Collection) or not all(isinstance(name, str) for name in names):
        raise errors.InvalidInput(option, f"must be a list of the names of tools, not {names!r:.80}")
    return frozenset(names)


async def _here[R](work: Awaitable[R]) -> R:
    return await work


async def _from_other_loop(events: Events, run: Callable[[Awaitable[Any]], Awaitable[Any]]) -> Events:
    """Yield events that a blocking client's loop produces."""
    while (data := await run(anext(events, None))) is not None:
        yield data

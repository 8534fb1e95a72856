"""Send the updates of a task, a batch or a run, and a task's live text, as Server-Sent Events."""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from typing import Final

import msgspec
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from wsaios.kernel.errors import WsaiosError
from wsaios.scheduler.api.ledger_outages import retry_in_outage
from wsaios.scheduler.api.updates import Kind, Update, updates
from wsaios.scheduler.requests import StatusOf
from wsaios.server.access.viewers import Inputless
from wsaios.server.rest.online_calls import KEEP_ALIVE_S
from wsaios.server.rest.problems import problem_of
from wsaios.server.rest.routing import Call

MEDIA_TYPE: Final = "text/event-stream"
PRODUCES: Final = {MEDIA_TYPE: str}
KEEP_ALIVE: Final = b": keep-alive\n\n"
# X-Accel-Buffering stops nginx from holding events back.
HEADERS: Final = {"Cache-Control": "no-store", "X-Accel-Buffering": "no"}


async def follow(call: Call, kind: Kind, work_id: int) -> Response:
    """Return a stream of updates. The first is read here, so that an unknown id gets a 404 rather than a stream."""
    rest = updates(call.guard, call.gateway.feed, kind, work_id, KEEP_ALIVE_S)
    return _EventStream(call, _event("update", await anext(rest)), _update_events(rest))


async def follow_text(call: Call, task: int) -> Response:
    """Return a stream of a task's live text. Raises `UnknownTask` unless the caller may see the task."""
    status = await call.guard.ask(StatusOf(task))
    # The shared readers bypass the guard, which hides the text of subtasks and chats from a viewer.
    is_hidden = call.guard.is_viewer and await Inputless(call.guard, None).was_started_by_task(status.id)
    return _EventStream(call, KEEP_ALIVE, _text_events(call, task, status.id, is_hidden=is_hidden))


def stream_of(call: Call, events: AsyncGenerator[bytes], headers: Mapping[str, str]) -> Response:
    """Return a stream of encoded events. Like the others, it ends when its key is revoked or the server stops."""
    response = _EventStream(call, KEEP_ALIVE, events)
    response.headers.update(headers)
    return response


async def _update_events(rest: AsyncGenerator[Update | None]) -> AsyncGenerator[bytes]:
    async with aclosing(rest):
        async for update in rest:
            yield KEEP_ALIVE if update is None else _event("update", update)


async def _text_events(call: Call, task: int, task_id: str, *, is_hidden: bool) -> AsyncGenerator[bytes]:
    sent_s = time.monotonic()
    async with aclosing(call.gateway.texts.pages(task)) as pages:
        async for page in pages:
            events = [] if is_hidden else [_event("text", piece) for piece in page.pieces]
            if page.state:
                events.append(_event("end", {"id": task_id, "state": page.state}))
            if events or time.monotonic() - sent_s >= KEEP_ALIVE_S:
                sent_s = time.monotonic()
                yield b"".join(events) or KEEP_ALIVE


class _EventStream(Response):
    media_type = MEDIA_TYPE

    def __init__(self, call: Call, first: bytes, rest: AsyncGenerator[bytes]) -> None:
        self.init_headers(HEADERS)
        self._call = call
        self._first = first
        self._rest = rest

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:  # noqa: ARG002  # ASGI's signature
        async with aclosing(self._rest):
            await send({"type": "http.response.start", "status": 200, "headers": self.raw_headers})
            async with self._call.gateway.waits.at_most(None) as end:
                watcher = asyncio.ensure_future(on_disconnect(receive, end))
                try:
                    await self._send_events(send)
                finally:
                    watcher.cancel()
        await send({"type": "http.response.body"})

    async def _send_events(self, send: Send) -> None:
        async def write(data: bytes) -> None:
            await send({"type": "http.response.body", "body": data, "more_body": True})

        await write(self._first)
        try:
            async for events in self._rest:
                await retry_in_outage(self._call.authenticate_again)
                await write(events)
        except WsaiosError as error:
            await write(_event("error", problem_of(error)))


def _event(name: str, data: object) -> bytes:
    return b"event: %s\ndata: %s\n\n" % (name.encode(), msgspec.json.encode(data))


async def on_disconnect(receive: Receive, then: Callable[[], None]) -> None:
    """Call `then` when the client disconnects."""
    while (await receive())["type"] != "http.disconnect":
        pass
    then()

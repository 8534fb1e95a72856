"""Ask for a stream's token counts, except on servers that refuse the field ``stream_options``."""

from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from http import HTTPStatus
from typing import Any, Final

from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.errors import ApiError

Events = Callable[[Server, str, Mapping[str, Any]], AsyncGenerator[Any]]
"""Sends a request to a path, as `HttpClient.events` does."""
_FIELD: Final = "stream_options"
_BAD_PARAMETER: Final = (HTTPStatus.BAD_REQUEST, HTTPStatus.UNPROCESSABLE_ENTITY)


class CountedStreams:
    """Opens the chat and completion streams of one model, and remembers which of its servers refuse the field."""

    def __init__(self, events: Events) -> None:
        self._events = events
        self._accepts: dict[tuple[str, str], bool] = {}

    async def events(self, server: Server, path: str, body: Mapping[str, Any]) -> AsyncGenerator[Any]:
        """Yield the events of a request. Caps and quotas rest on the counts, so no parameter turns them off."""
        key = (server.base_url, server.model)
        given = body.get(_FIELD)
        plain = {name: value for name, value in body.items() if name != _FIELD} | {"stream": True}
        options = {**(given if isinstance(given, dict) else {}), "include_usage": True}
        for asks in (True, False) if self._accepts.get(key, True) else (False,):
            async with aclosing(self._events(server, path, plain | {_FIELD: options} if asks else plain)) as events:
                try:
                    first = await anext(events)
                except StopAsyncIteration:
                    return
                except ApiError as error:
                    if asks and _may_refuse_field(error, proven=key in self._accepts):
                        continue
                    raise
                # A refusal may be about the request, or about the caller's own options. Neither holds for others.
                if asks or len(options) == 1:
                    self._accepts[key] = asks
                yield first
                async for event in events:
                    yield event
                return


def _may_refuse_field(error: ApiError, *, proven: bool) -> bool:
    if any(word in str(error.body) for word in (_FIELD, "include_usage")):
        return error.status_code != HTTPStatus.TOO_MANY_REQUESTS
    names_another = isinstance(error.body, dict) and error.body.get("param")
    return not (proven or names_another) and error.status_code in _BAD_PARAMETER

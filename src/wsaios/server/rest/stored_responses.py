"""Honour the Idempotency-Key of a request that creates no work of its own to keep the key with, such as a replay."""

import time
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec
from starlette.exceptions import HTTPException

from wsaios.engines.tenant_threads import turn
from wsaios.kernel.errors import CallerError
from wsaios.server.rest.parameters import token_of
from wsaios.server.rest.routing import Call

REPLAYED: Final = {"Idempotent-Replayed": "true"}
"""The header of a response that is about an earlier request with the same key."""
_KEPT_S: Final = 86_400
_STARTED: Final = b""


async def once[T](call: Call, body: object, kind: type[T], change: Callable[[], Awaitable[T]]) -> T:
    """Make a change, unless the same request with the same key has made it within a day. Then return that result.

    The result is stored, so it must hold no secret and none of a user's data. A refused request can be sent again.

    Raises:
        HTTPException: the earlier request began, but its result was not stored.
    """
    request = call.request
    token = token_of(call, request.method, request.scope["path"], request.url.query, body)
    if not token:
        return await change()
    responses = call.gateway.responses
    expires_us = int((time.time() + _KEPT_S) * 1e6)
    async with turn("stored response", token):
        stored = await responses.get(token)
        if stored == _STARTED:
            reason = "an earlier attempt at this request may have taken effect; check that before you make a new one"
            raise HTTPException(409, reason, REPLAYED)
        if stored is not None:
            call.headers.update(REPLAYED)
            return msgspec.json.decode(stored, type=kind)
        # If the server dies after the change, this record keeps a repeated request from making it again.
        await responses.put(token, _STARTED, expires_us)
        try:
            result = await change()
        except CallerError:
            await responses.write(delete=[token])
            raise
        await responses.put(token, msgspec.json.encode(result), expires_us)
        return result

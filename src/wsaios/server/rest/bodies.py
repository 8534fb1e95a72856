"""Read request bodies within the limits on size and depth, and decode them."""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncGenerator
from functools import cached_property
from typing import Any, Final

import msgspec
from starlette.datastructures import FormData
from starlette.exceptions import HTTPException
from starlette.formparsers import MultiPartException, MultiPartParser
from starlette.requests import ClientDisconnect, Request

from wsaios.kernel.codec.json_nesting import is_deeper_than, without_strings
from wsaios.kernel.codec.json_value import MAX_DEPTH
from wsaios.kernel.errors import InvalidInput
from wsaios.server.access.catalog import Schema, refuse
from wsaios.server.rest.headers import header

BODY_BYTES: Final = 2 << 20
LARGE_BODY_BYTES: Final = 16 << 20
UPLOAD_BYTES: Final = 256 << 20
SMALL_BYTES: Final = 256 << 10
"""A body up to this size is decoded on the event loop."""
MAX_CONTAINERS: Final = 1_000_000
MAX_VALUES: Final = 4_000_000
PATIENCE_S: Final = 30.0
MIN_BYTES_PER_S: Final = 8 << 10
TENANT_BYTES: Final = 512 << 20
HAS_ARRIVED: Final = "wsaios.body_arrived"
"""A key that our HTTP server adds to a request's scope once it has the whole body. Reading it then takes no wait."""
_MAX_FIELDS: Final = 200


async def chunks(request: Request, limit_bytes: int) -> AsyncGenerator[bytes]:
    """Yield the body. Raise a 413 as soon as its announced or its received size exceeds the limit.

    Raise a 408 once the client is `PATIENCE_S` behind a rate of `MIN_BYTES_PER_S`. Being ahead earns it nothing.
    """
    announced = request.headers.get("content-length", "")
    size_bytes = 0
    if not announced.isdecimal() or int(announced) <= limit_bytes:
        stream = request.stream()
        left_s = PATIENCE_S
        while size_bytes <= limit_bytes:
            began_s = time.monotonic()
            try:
                async with asyncio.timeout(left_s):
                    chunk = await anext(stream, b"")
            except TimeoutError:
                reason = f"the body arrives too slowly; send at least {MIN_BYTES_PER_S >> 10} KiB a second"
                raise HTTPException(408, reason, {"Connection": "close"}) from None
            if not chunk:
                await anext(stream, None)
                return
            left_s = min(PATIENCE_S, left_s - (time.monotonic() - began_s) + len(chunk) / MIN_BYTES_PER_S)
            size_bytes += len(chunk)
            if size_bytes <= limit_bytes:
                yield chunk
    raise _too_large(limit_bytes)


def _too_large(limit_bytes: int) -> HTTPException:
    return HTTPException(413, f"the body may have at most {limit_bytes:,} bytes", {"Connection": "close"})


def is_small(request: Request) -> bool:
    """Return whether a request announces a body of at most `SMALL_BYTES`."""
    return _announces_at_most(request, SMALL_BYTES)


def _announces_at_most(request: Request, limit_bytes: int) -> bool:
    announced = header(request.scope, b"content-length") or ""
    return announced.isdecimal() and int(announced) <= limit_bytes


async def read(request: Request, limit_bytes: int) -> bytes:
    """Return the whole body; see `chunks`."""
    return b"".join([chunk async for chunk in chunks(request, limit_bytes)])


class HeldBody:
    """Counts one body among those that a tenant has in memory, until `release`. `held` has the bytes by tenant."""

    def __init__(self, held: Counter[str], tenant: str) -> None:
        self._held = held
        self._tenant = tenant
        self._size_bytes = 0

    async def read(self, request: Request, limit_bytes: int) -> bytes:
        """Return the whole body; see `chunks`. Raise a 429 if the tenant's bodies are too large together."""
        if HAS_ARRIVED in request.scope and _announces_at_most(request, limit_bytes):
            return await self._read_arrived(request, limit_bytes)
        parts = []
        async for chunk in chunks(request, limit_bytes):
            self.add(len(chunk))
            parts.append(chunk)
        return b"".join(parts)

    async def _read_arrived(self, request: Request, limit_bytes: int) -> bytes:
        """Read without the timeouts of `chunks`, which would cost more than all other checks of a small request.

        The server has the whole body, but middleware may split or decompress it.
        """
        body = b""
        while True:
            message = await request.receive()
            if message["type"] == "http.disconnect":
                raise ClientDisconnect
            part: bytes = message.get("body", b"")
            body += part
            if len(body) > limit_bytes:
                raise _too_large(limit_bytes)
            self.add(len(part))
            if not message.get("more_body"):
                return body

    def add(self, size_bytes: int) -> None:
        """Count more of the body. Raise a 429 if the tenant's bodies are too large together."""
        held_bytes = self._held[self._tenant]
        if size_bytes and held_bytes > self._size_bytes and held_bytes + size_bytes > TENANT_BYTES:
            reason = f"a tenant's requests in progress may have at most {TENANT_BYTES >> 20} MiB together"
            raise HTTPException(429, reason, {"Connection": "close", "Retry-After": "1"})
        self._held[self._tenant] = held_bytes + size_bytes
        self._size_bytes += size_bytes

    def hand_over(self) -> HeldBody:
        """Return an object that counts the body from now on, in place of this one."""
        successor = HeldBody(self._held, self._tenant)
        successor._size_bytes = self._size_bytes
        self._size_bytes = 0
        return successor

    def release(self) -> None:
        """Stop counting the body."""
        self._held[self._tenant] -= self._size_bytes
        self._size_bytes = 0


async def form(request: Request, limit_bytes: int, files: int = 1) -> FormData:
    """Parse a multipart body with up to `files` files. A large one goes to disk. The caller closes the form."""
    if not request.headers.get("content-type", "").lower().startswith("multipart/form-data"):
        raise HTTPException(400, "the body must be multipart/form-data, as `curl -F file=@NAME` sends it")
    body = chunks(request, limit_bytes)
    try:
        return await MultiPartParser(request.headers, body, max_files=files, max_fields=_MAX_FIELDS).parse()
    except (MultiPartException, ValueError) as error:
        raise HTTPException(400, f"the form is malformed: {getattr(error, 'message', error)}") from error


class BodyType:
    """Decodes JSON bodies of one type, whatever their Content-Type says. A type's `advice` is added to errors."""

    def __init__(self, kind: Any) -> None:
        self.kind = kind
        self._decode = msgspec.json.Decoder(kind).decode

    def decode(self, data: bytes) -> Any:
        """Decode a body; an empty one counts as ``{}``.

        Raises:
            HTTPException: it is not JSON.
            InvalidInput: it is nested too deeply, or does not fit the type. The error lists every wrong path.
        """
        data = data or b"{}"
        check_depth(data)
        try:
            try:
                return self._decode(data)
            except msgspec.ValidationError as error:
                # msgspec is fast, but stops at the first error.
                if len(data) <= BODY_BYTES:
                    refuse(self._schema.violations(msgspec.json.decode(data)), getattr(self.kind, "advice", ""))
                raise InvalidInput("body", str(error)) from error
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise HTTPException(400, f"the body is not valid JSON: {error}") from error

    @cached_property
    def _schema(self) -> Schema:
        return Schema(msgspec.json.schema(self.kind))


def check_depth(data: bytes) -> None:
    """Refuse deep nesting before any recursive code sees it, and too many values before they fill the memory."""
    if data.count(b"[") + data.count(b"{") <= MAX_DEPTH and (len(data) <= MAX_VALUES or data.count(b",") <= MAX_VALUES):
        return
    outside_strings = without_strings(data)
    if outside_strings.count(b"[") + outside_strings.count(b"{") > MAX_CONTAINERS:
        raise InvalidInput("body", f"has more than {MAX_CONTAINERS:,} objects and lists")
    if outside_strings.count(b",") > MAX_VALUES:
        raise InvalidInput("body", f"has more than {MAX_VALUES:,} values")
    if is_deeper_than(outside_strings, MAX_DEPTH):
        raise InvalidInput("body", f"is nested more than {MAX_DEPTH} levels deep")

"""The client transport for a service: requests over HTTP, sent again while the service is unreachable."""

import asyncio
import math
import tempfile
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from secrets import token_hex
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput, NoOwner, QuotaExceeded, RateLimited, Unauthenticated, WsaiosError
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.api.compatibility import check_known
from wsaios.scheduler.api.http_frames import MAX_BODY_BYTES, framed
from wsaios.scheduler.api.messages import answer_decoder, encode_request
from wsaios.scheduler.requests import BatchOpen, Flush, FollowOpen, Ranges, Request
from wsaios.scheduler.service.waiting.id_set import IdSet
from wsaios.transport.http.failover import Failover
from wsaios.transport.retry import ConnectionLost, RetryState, already_applied

_REQUESTS_AT_ONCE: Final = 64
_WAITS_AT_ONCE: Final = 256
"""Each takes a connection, and a process usually may open only 1,024 files. Further waits take turns."""
_IN_MEMORY_BYTES: Final = 8 << 20
_CHUNK_BYTES: Final = 1 << 18
_PAGE: Final = msgspec.msgpack.Decoder(Ranges)
_BATCH: Final = msgspec.msgpack.Decoder(Batch)


class HttpClient:
    """A client of one service. `retry_s` is how long a request waits for a service that has gone away."""

    def __init__(self, url: str, retry_s: float, api_key: str | None) -> None:
        self.session = token_hex(8)
        self._connection = Failover(url, api_key)
        self._retry_s = retry_s
        self._requests = asyncio.Semaphore(_REQUESTS_AT_ONCE)
        self._waits = asyncio.Semaphore(_WAITS_AT_ONCE)

    async def ask[A](self, request: Request[A], *, no_deadline: bool = False) -> A:
        """Send a request and return its answer; with `no_deadline`, wait for the service without a time limit.

        Raises:
            Unacknowledged: the answer to a write was lost, and the service did not come back to confirm the outcome.
            NoOwner: the service cannot be reached.
        """
        # A proxy can deliver the first attempt after the second, so each of them must look for the other.
        body = framed(encode_request(request.resent()))
        answer: A = await self.send(request, lambda: body, answer_decoder(type(request)), no_deadline=no_deadline)
        return answer

    async def send(
        self,
        request: Request[Any],
        body: Callable[[], bytes | AsyncIterator[bytes]],
        decoder: msgspec.msgpack.Decoder[Any],
        *,
        no_deadline: bool = False,
    ) -> Any:
        """Send the body for a request until it is answered, as `ask` does."""
        retry = self._retry(writes=request.writes, waits=request.waits, no_deadline=no_deadline)
        while True:
            try:
                async with self._waits if request.waits else self._requests:
                    values = [value async for value in self._connection.post(body)]
                if values:
                    return decoder.decode(values[0])
                retry = self._retry(writes=request.writes, waits=request.waits, no_deadline=no_deadline)
            except (ConnectionLost, WsaiosError) as error:
                check_known(request, str(error))
                if retry.lost and (state := already_applied(request, error)) is not None:
                    return state
                if request.waits and isinstance(error, RateLimited):
                    await asyncio.sleep(error.retry_after_s)
                    continue
                # These refusals come before the check for a duplicate, so they do not tell what the lost attempt did.
                unknown = retry.lost and isinstance(error, RateLimited | QuotaExceeded | Unauthenticated)
                await retry.backoff(
                    ConnectionLost(str(error)) if unknown and request.writes else error, again=request.may_resend()
                )

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once."""
        pending = IdSet(ranges)
        body = framed(encode_request(FollowOpen(ranges)))
        retry = self._retry(waits=True)
        while pending.left:
            try:
                async with aclosing(self._connection.post(lambda: body)) as pages:
                    async for page in pages:
                        retry = self._retry(waits=True)
                        if fresh := [outcome for outcome in _PAGE.decode(page) if pending.mark(outcome[0])]:
                            yield fresh
            except (ConnectionLost, NoOwner) as error:
                await retry.backoff(error)
            else:
                if pending.left:
                    await retry.backoff(ConnectionLost("the stream ended early"))

    async def upload(self, request: BatchOpen) -> HttpUpload:
        """Start the upload of a batch. `request.key` must be unique, because it finds the batch after a lost answer."""
        return HttpUpload(self, request)

    async def unowned_ledger(self) -> str | None:
        """Return None, because a service is its own scheduler."""
        return None

    async def flush(self) -> None:
        """Wait until everything that the service has received is committed."""
        await self.ask(Flush())

    async def close(self) -> None:
        """Close the connections. Submitted work is not affected."""
        await self._connection.close()

    def _retry(self, **kind: bool) -> RetryState:
        seen_s = time.monotonic() if self._connection.answered else -math.inf
        return RetryState(self._connection.name, self._retry_s, leader_seen_s=seen_s, **kind)


class HttpUpload:
    """Collects the rows of a batch, in a temporary file if they are many, and sends them as one request."""

    def __init__(self, client: HttpClient, request: BatchOpen) -> None:
        self._client = client
        self._request = request
        opening = framed(encode_request(request))
        self._file = tempfile.SpooledTemporaryFile(_IN_MEMORY_BYTES)  # noqa: SIM115  # closed by `seal` or `abort`
        self._file.write(opening)

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows. Raise InvalidInput if the batch becomes too large."""
        self._file.write(framed(msgspec.msgpack.encode(rows)))
        if self._file.tell() > MAX_BODY_BYTES:
            raise InvalidInput("rows", f"a batch for a service may have at most {MAX_BODY_BYTES >> 20} MiB; split it")

    async def seal(self) -> Batch:
        """Send the batch and return it. It is accepted once, even if it has to be sent again."""
        with self._file:
            batch: Batch = await self._client.send(self._request, self._chunks, _BATCH)
        return batch

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""
        self._file.close()

    async def _chunks(self) -> AsyncIterator[bytes]:
        position = 0
        while self._file.seek(position) == position and (chunk := self._file.read(_CHUNK_BYTES)):
            position += len(chunk)
            yield chunk

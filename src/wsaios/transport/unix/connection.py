"""A client's connection to the owner: many questions at once, each answer to the one that asked."""

import asyncio
import math
import time
from itertools import count
from pathlib import Path
from secrets import token_hex
from typing import Any, Final, cast

import msgspec

from wsaios.api.compatibility import understood
from wsaios.api.errors import error_of
from wsaios.api.messages import (
    Closing,
    Done,
    Drop,
    Failed,
    FromOwner,
    Hello,
    Refused,
    RequestFrame,
    Welcome,
    answer_type,
    written,
)
from wsaios.api.requests import A, AnyRequest, BatchAbort, BatchOpen, FollowEnd, FollowOpen, Request
from wsaios.kernel.errors import InvalidInput, LedgerUnavailable, WrongVersion
from wsaios.kernel.version import __version__
from wsaios.transport.retry import ConnectionLost
from wsaios.transport.unix.frames import BadFrame, FrameReader, FrameWriter

_HELLO_S: Final = 10.0
_LATE_S: Final = 5.0
_STILL: Final = (
    "its scheduler listens and does not answer; see whether its process is stopped, or this call blocks its event loop"
)
_WAITS: Final = 10_000
_End = BatchAbort | FollowEnd
"""What must reach the owner, also when whoever says it does not wait for the answer."""
_ENDED_BY: Final[dict[type, type[_End]]] = {BatchOpen: BatchAbort, FollowOpen: FollowEnd}


def standing_still(ledger: str) -> LedgerUnavailable:
    """Somebody listens and says nothing."""
    return LedgerUnavailable(ledger, _STILL, still=True)


class Connection(asyncio.Protocol):
    """One connection. It never comes back: make another one."""

    def __init__(self, ledger: str, place: Path) -> None:
        """`ledger` is what messages call it, `place` where its owner listens."""
        self._ledger = ledger
        self._place = place
        self._frames = FrameReader()
        self._loop = asyncio.get_running_loop()
        self._welcome: asyncio.Future[None] = self._loop.create_future()
        self._asked: dict[int, asyncio.Future[msgspec.Raw]] = {}
        self._numbers = count(1)
        self._waits = asyncio.Semaphore(_WAITS)
        self._reason = "the connection to the scheduler broke"
        self._gone: asyncio.Future[None] = self._loop.create_future()
        self.gone_s = math.inf
        """Since when it is not alive, by the monotonic clock."""
        self._greetings = msgspec.msgpack.Decoder(Welcome | Refused | Closing)
        self._answers = msgspec.msgpack.Decoder(FromOwner)
        self._encode = msgspec.msgpack.Encoder().encode
        self._decoders: dict[type, msgspec.msgpack.Decoder[Any]] = {}
        self._due = 0
        self._heard = False
        self._watcher: asyncio.Task[None] | None = None

    @classmethod
    async def open(cls, place: Path, hello: Hello, ledger: str) -> "Connection":
        """A connection over which the owner has answered the hello.

        Raises:
            OSError: nobody listens.
            WrongVersion, LedgerUnavailable: somebody does, and does not let us in.
        """
        loop = asyncio.get_running_loop()
        _, wire = await loop.create_unix_connection(lambda: cls(ledger, place), str(place))
        try:
            await wire.greet(hello)
        except BaseException:
            wire.close()
            raise
        return wire

    async def greet(self, hello: Hello) -> None:
        """Say who we are, and be let in; the first thing to do."""
        self._hello = hello
        if not await self.hail(hello):
            raise standing_still(self._ledger)
        self._welcome.result()

    async def hail(self, hello: Hello) -> bool:
        """Say who we are; whether there was an answer, whatever it was."""
        self._out.put(self._encode(hello))
        answered, _ = await asyncio.wait((self._welcome,), timeout=_HELLO_S)
        if answered:
            # Heard of by whoever asks for the result.
            self._welcome.exception()
        return bool(answered)

    @property
    def alive(self) -> bool:
        """Whether questions can be asked."""
        return not self._gone.done()

    async def ask(self, ask: Request[A]) -> A:
        """The answer.

        Raises:
            WsaiosError: the error that the owner answered with.
            Lost: no answer came.
            InvalidInput: the question is too large for one message.
        """
        if ask.waits:
            async with self._waits:
                return await self._ask(ask)
        self._due += 1
        if self._watcher is None:
            self._watcher = self._loop.create_task(self._watch(), name="wsaios-client-watch")
        try:
            return await self._ask(ask)
        finally:
            self._due -= 1

    def close(self) -> None:
        """End the connection."""
        self._transport.close()

    async def closed(self) -> None:
        """Return when the connection has ended."""
        await asyncio.shield(self._gone)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """The owner's socket took the connection."""
        self._transport = cast("asyncio.Transport", transport)
        self._out = FrameWriter(self._transport)

    def data_received(self, data: bytes) -> None:
        """Take in what came."""
        self._heard = True
        self._frames.feed(data)
        try:
            while (body := self._frames.take()) is not None:
                if self._welcome.done():
                    self._hear(body)
                else:
                    self._greeted(body)
        except (BadFrame, msgspec.DecodeError) as error:
            self._reason = f"what the scheduler sent cannot be understood: {error}"
            self._transport.abort()

    def pause_writing(self) -> None:
        """The owner has enough to do."""
        self._out.pause()

    def resume_writing(self) -> None:
        """The owner reads again."""
        self._out.go_on()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  # whatever ended it
        """Tell everyone who waits."""
        self._out.go_on()
        if not self._welcome.done():
            self._welcome.set_exception(ConnectionLost(self._reason))
            self._welcome.exception()
        asked, self._asked = self._asked, {}
        for future in asked.values():
            if not future.done():
                future.set_exception(ConnectionLost(self._reason))
        self._gone.set_result(None)
        self.gone_s = time.monotonic()
        if self._watcher is not None:
            self._watcher.cancel()

    async def _watch(self) -> None:
        """Break the connection when answers are late, and the scheduler does not greet anybody else either."""
        while self._due:
            self._heard = False
            await asyncio.sleep(_LATE_S)
            if self._due and not self._heard and await self._stands_still() and not self._heard:
                self._reason = _STILL
                self._transport.abort()
        self._watcher = None

    async def _stands_still(self) -> bool:
        try:
            _, other = await self._loop.create_unix_connection(
                lambda: Connection(self._ledger, self._place), str(self._place)
            )
        except OSError:
            # It is gone, and this connection will hear of it.
            return False
        try:
            # Under our own name it would take the place of this connection.
            return not await other.hail(msgspec.structs.replace(self._hello, session=token_hex(8)))
        finally:
            other.close()

    async def _ask(self, ask: Request[A]) -> A:
        number = next(self._numbers)
        body = written(RequestFrame(number, cast("AnyRequest", ask)))
        if self._out.paused and not isinstance(ask, _End):
            await self._out.room()
        if self._gone.done() or self._transport.is_closing():
            raise ConnectionLost(self._reason)
        future: asyncio.Future[msgspec.Raw] = self._loop.create_future()
        try:
            self._out.put(body)
        except BadFrame as error:
            raise InvalidInput("arguments", str(error)) from error
        self._asked[number] = future
        end = _ENDED_BY.get(type(ask))
        try:
            if end is not None:
                # Unlike the future itself this can be cancelled and the answer still comes.
                await asyncio.wait((future,))
            value = await future
        except asyncio.CancelledError:
            if end is not None:
                future.add_done_callback(lambda told: self._end(end, told))
            elif self._asked.pop(number, None) is not None and self.alive and not isinstance(ask, _End):
                self._out.put(self._encode(Drop(number)))
            raise
        answer: A = self._decoder(type(ask)).decode(value)
        return answer

    def _end(self, end: type[_End], told: "asyncio.Future[msgspec.Raw]") -> None:
        """Nobody wants what was opened: it must not stay open."""
        if told.exception() is None and self.alive:
            handle = msgspec.msgpack.decode(told.result(), type=int)
            self._out.put(self._encode(RequestFrame(next(self._numbers), end(handle))))

    def _decoder(self, kind: type[Request[Any]]) -> "msgspec.msgpack.Decoder[Any]":
        found = self._decoders.get(kind)
        if found is None:
            found = self._decoders[kind] = msgspec.msgpack.Decoder(answer_type(kind))
        return found

    def _greeted(self, body: bytes) -> None:
        greeting = self._greetings.decode(body)
        if isinstance(greeting, Refused):
            self._welcome.set_exception(error_of(greeting.fault))
        elif isinstance(greeting, Closing):
            self._welcome.set_exception(LedgerUnavailable(self._ledger, f"its scheduler says: {greeting.reason}"))
        elif not understood(greeting.protocol, greeting.version):
            self._welcome.set_exception(WrongVersion(greeting.version, __version__))
        else:
            self._welcome.set_result(None)

    def _hear(self, body: bytes) -> None:
        said = self._answers.decode(body)
        if isinstance(said, Closing):
            self._reason = f"the scheduler ended the connection: {said.reason}"
            return
        future = self._asked.pop(said.id, None)
        if future is None or future.done():
            return
        if isinstance(said, Done):
            future.set_result(said.value)
        else:
            future.set_exception(error_of(cast("Failed", said).fault))

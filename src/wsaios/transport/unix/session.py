"""The owner's side of one client connection, with limits and validation that isolate it from other clients."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, cast

import msgspec

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.errors import EncodedError, fault_of
from wsaios.api.messages import Closing, Done, Drop, Failed, FromClient, Hello, Refused, RequestFrame, Welcome
from wsaios.api.requests import Request
from wsaios.kernel.errors import InvalidInput, NotRunning, WsaiosError
from wsaios.scheduler.runtime.log import Log
from wsaios.transport.unix.frames import MAX_FRAME_BYTES, BadFrame, FrameReader, FrameWriter

_HELLO_BYTES: Final = 65_536


class SessionLimits(msgspec.Struct, frozen=True):
    """The limits of a socket server.

    Attributes:
        connections: the maximum number of connected clients.
        requests: the maximum number of unanswered requests per connection, not counting waits.
        waits: the maximum number of concurrent waits per connection.
        hello_s: how soon after connecting a client must send its `Hello`.
        stalled_s: how long a client may leave its answers unread before it is disconnected.
        frame_bytes: the maximum size of a frame from a client.
    """

    connections: int = 512
    requests: int = 4096
    waits: int = 10_000
    hello_s: float = 10.0
    stalled_s: float = 30.0
    frame_bytes: int = MAX_FRAME_BYTES


class SessionHost(msgspec.Struct):
    """What all sessions of one server share.

    Attributes:
        dispatcher: creates the dispatcher for a new session.
        admit: validates a client's `Hello`, and raises a `WsaiosError` to refuse it.
        sessions: the open sessions.
    """

    dispatcher: Callable[[], Dispatcher]
    admit: Callable[[Hello], Welcome]
    rules: SessionLimits
    log: Log
    sessions: "set[ClientSession]" = msgspec.field(default_factory=set)


class ClientSession(asyncio.Protocol):
    """Serves one client's requests concurrently.

    It stops reading from the socket while too many requests are unanswered or the client does not read its answers.
    """

    def __init__(self, host: SessionHost) -> None:
        self._host = host
        self._rules = host.rules
        self._dispatcher = host.dispatcher()
        self._frames = FrameReader(_HELLO_BYTES)
        self._open: dict[int, asyncio.Future[Any]] = {}
        self._unanswered: dict[int, bool] = {}
        self._waits = 0
        self._reading = True
        self._timer: asyncio.TimerHandle | None = None
        self._decoder = msgspec.msgpack.Decoder(FromClient)
        self._hellos = msgspec.msgpack.Decoder(Hello)
        self._encode = msgspec.msgpack.Encoder().encode
        self.name = ""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the session and wait for the handshake, or close it if too many clients are connected."""
        self._transport = cast("asyncio.Transport", transport)
        self._out = FrameWriter(self._transport)
        self._loop = asyncio.get_running_loop()
        self._gone: asyncio.Future[None] = self._loop.create_future()
        sessions = self._host.sessions
        sessions.add(self)
        if len(sessions) > self._rules.connections:
            reason = f"the limit of {self._rules.connections} connected clients is reached; try again later"
            self.end(reason)
        else:
            self._after(self._rules.hello_s, "the handshake timed out")

    def data_received(self, data: bytes) -> None:
        """Buffer the data and handle the complete frames for which there is room."""
        self._frames.feed(data)
        self._take()

    def pause_writing(self) -> None:
        """Stop handling requests while the client does not read, and disconnect it if that lasts `stalled_s`."""
        self._out.pause()
        self._after(self._rules.stalled_s, "")

    def resume_writing(self) -> None:
        """Resume handling requests, because the client reads again."""
        self._stop_timer()
        self._out.go_on()
        self._take()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  # the cause makes no difference
        """Cancel the client's pending requests and abort its open uploads. Submitted work is not affected."""
        self._host.sessions.discard(self)
        self._stop_timer()
        self._out.go_on()
        self._dispatcher.close()
        for task in self._open.values():
            task.cancel()
        self._gone.set_result(None)

    def end(self, reason: str) -> None:
        """Send the reason to the client and close the connection."""
        if not self._transport.is_closing():
            self.hush()
            self._out.put(self._encode(Closing(reason)))
            self._out.flush()
            self._transport.close()

    def hush(self) -> None:
        """Stop accepting requests. Those already accepted are still answered."""
        self._rules = msgspec.structs.replace(self._rules, requests=0)
        self._flow()

    async def leave(self, reason: str, within_s: float) -> None:
        """Answer the pending requests, then close the connection. Each of the two may take `within_s`."""
        if self._open:
            await asyncio.wait(self._open.values(), timeout=within_s)
        self.end(reason)
        await asyncio.wait((self._gone,), timeout=within_s)
        self._transport.abort()
        await self._gone

    def _take(self) -> None:
        try:
            while not self._full() and (body := self._frames.take()) is not None:
                self._hear(body)
        except Exception as error:  # noqa: BLE001  # bad input ends this connection and must not affect the others
            self.end(f"invalid message: {error}")
        self._flow()

    def _full(self) -> bool:
        quick = len(self._unanswered) - self._waits
        return quick >= self._rules.requests or self._out.paused or self._transport.is_closing()

    def _flow(self) -> None:
        """Pause or resume reading from the socket, depending on whether there is room for more requests."""
        full = self._full()
        if full == self._reading and not self._transport.is_closing():
            self._reading = not full
            (self._transport.resume_reading if self._reading else self._transport.pause_reading)()

    def _hear(self, body: bytes) -> None:
        if not self.name:
            self._greet(self._hellos.decode(body))
            return
        call = self._decoder.decode(body)
        if isinstance(call, Drop):
            if self._settle(call.id):
                self._open[call.id].cancel()
            return
        if call.id in self._open:
            raise BadFrame(f"request id {call.id} is still in use")
        waits = call.ask.waits
        if waits and self._waits >= self._rules.waits:
            error = InvalidInput("connection", f"the limit of {self._rules.waits} concurrent waits is reached")
            self._out.put(self._encode(Failed(call.id, fault_of(error))))
            return
        self._unanswered[call.id] = waits
        self._waits += waits
        try:
            quick = self._dispatcher.quick(cast("Request[object]", call.ask))
        except Exception as error:  # noqa: BLE001  # any error is sent to this client
            self._settle(call.id)
            self._out.put(self._encode(Failed(call.id, self._fault(call, error))))
            return
        if quick is None:
            self._begin(call, self._serve(call))
            return
        future, answer = quick
        self._open[call.id] = future
        future.add_done_callback(lambda done: self._told(call, done, answer))

    def _greet(self, hello: Hello) -> None:
        self._stop_timer()
        try:
            welcome: Welcome | Refused = self._host.admit(hello)
        except WsaiosError as error:
            welcome = Refused(fault_of(error))
        self._out.put(self._encode(welcome))
        if isinstance(welcome, Refused):
            self._out.flush()
            self._transport.close()
            return
        self.name = hello.session
        self._frames.limit_bytes = self._rules.frame_bytes
        # The client has reconnected. Requests still buffered on its old connection must not be executed later.
        for other in list(self._host.sessions):
            if other is not self and other.name == self.name:
                other.end("the client has opened a new connection")

    def _begin(self, call: RequestFrame, work: Coroutine[Any, Any, None]) -> None:
        self._open[call.id] = task = self._loop.create_task(work)
        task.add_done_callback(lambda task: self._done(call, task))

    def _told(self, call: RequestFrame, future: "asyncio.Future[Any]", answer: Callable[[Any], Any]) -> None:
        """Send the answer from the dispatcher's fast path, or fall back to the normal path if there is none."""
        if future.cancelled() or call.id not in self._unanswered or self._gone.done():
            self._done(call, future)
            return
        try:
            value = answer(future.result())
            body = None if value is None else self._answer(call.id, value)
        except Exception as error:  # noqa: BLE001  # any error is sent to this client
            body = self._encode(Failed(call.id, self._fault(call, error)))
        if body is None:
            self._begin(call, self._serve(call))
        elif self._out.paused:
            self._begin(call, self._hand_out(call.id, body))
        else:
            if self._settle(call.id):
                self._out.put(body)
            self._done(call, future)

    async def _serve(self, call: RequestFrame) -> None:
        try:
            body = self._answer(call.id, await self._dispatcher.ask(cast("Request[object]", call.ask)))
        except Exception as error:  # noqa: BLE001  # any error is sent to this client and must not affect the others
            body = self._encode(Failed(call.id, self._fault(call, error)))
        await self._hand_out(call.id, body)

    async def _hand_out(self, number: int, body: bytes) -> None:
        await self._out.room()
        # Mark it as answered before sending: the client may send its next request as soon as it has the answer.
        if self._settle(number):
            self._out.put(body)

    def _answer(self, number: int, value: object) -> bytes:
        # The client decodes the value as `Raw`. Passing the value itself here encodes the frame in one pass.
        body = self._encode(Done(number, cast("msgspec.Raw", value)))
        if len(body) > MAX_FRAME_BYTES:
            raise InvalidInput("answer", f"a message of {len(body)} bytes exceeds the limit of {MAX_FRAME_BYTES}")
        return body

    def _fault(self, call: RequestFrame, error: Exception) -> EncodedError:
        if not isinstance(error, WsaiosError):
            kind = type(call.ask).__name__
            self._host.log.error("a client's request failed", request=kind, reason=f"{type(error).__name__}: {error}")
        return fault_of(error)

    def _done(self, call: RequestFrame, task: "asyncio.Future[Any]") -> None:
        del self._open[call.id]
        if self._settle(call.id) and task.cancelled() and not self._transport.is_closing():
            self._out.put(self._encode(Failed(call.id, fault_of(NotRunning("the request handler")))))
        if not self._reading:
            self._take()

    def _settle(self, number: int) -> bool:
        """Mark a request as answered, and return whether it was still unanswered."""
        waits = self._unanswered.pop(number, None)
        self._waits -= bool(waits)
        return waits is not None

    def _after(self, delay_s: float, reason: str) -> None:
        self._stop_timer()
        self._timer = self._loop.call_later(delay_s, (lambda: self.end(reason)) if reason else self._transport.abort)

    def _stop_timer(self) -> None:
        timer, self._timer = self._timer, None
        if timer is not None:
            timer.cancel()

"""The leader's side of one client connection, with limits and validation that isolate it from other clients."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, cast

import msgspec

from wsaios.kernel.errors import InvalidInput, NotRunning, WsaiosError
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.errors import EncodedError, encode_error
from wsaios.scheduler.api.messages import Closing, Done, Drop, Failed, FromClient, Hello, Refused, RequestFrame, Welcome
from wsaios.scheduler.requests import Request
from wsaios.transport.unix.frames import MAX_ANSWER_BYTES, MAX_FRAME_BYTES, BadFrame, FrameReader, FrameWriter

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
    limits: SessionLimits
    log: Log
    sessions: set[ClientSession] = msgspec.field(default_factory=set)


class ClientSession(asyncio.Protocol):
    """Serves one client's requests concurrently.

    It stops reading from the socket while too many requests are unanswered or the client does not read its answers.
    """

    def __init__(self, host: SessionHost) -> None:
        self._host = host
        self._limits = host.limits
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
        self._out = FrameWriter(self._transport, MAX_ANSWER_BYTES)
        self._loop = asyncio.get_running_loop()
        self._gone: asyncio.Future[None] = self._loop.create_future()
        sessions = self._host.sessions
        sessions.add(self)
        if len(sessions) > self._limits.connections:
            reason = f"the limit of {self._limits.connections} connected clients is reached; try again later"
            self.end(reason)
        else:
            self._close_after(self._limits.hello_s, "the handshake timed out")

    def data_received(self, data: bytes) -> None:
        """Buffer the data and handle the complete frames for which there is room."""
        self._frames.feed(data)
        self._handle_frames()

    def pause_writing(self) -> None:
        """Stop handling requests while the client does not read, and disconnect it if that lasts `stalled_s`."""
        self._out.pause()
        self._close_after(self._limits.stalled_s, "")

    def resume_writing(self) -> None:
        """Resume handling requests, because the client reads again."""
        self._stop_timer()
        self._out.resume()
        self._handle_frames()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  # the cause makes no difference
        """Cancel the client's pending requests and abort its open uploads. Submitted work is not affected."""
        self._host.sessions.discard(self)
        self._stop_timer()
        self._out.resume()
        self._dispatcher.close()
        for task in self._open.values():
            task.cancel()
        self._gone.set_result(None)

    def end(self, reason: str) -> None:
        """Send the reason to the client and close the connection."""
        if not self._transport.is_closing():
            self.stop_accepting()
            self._out.put(self._encode(Closing(reason)))
            self._out.flush()
            self._transport.close()

    def stop_accepting(self) -> None:
        """Stop accepting requests. Those already accepted are still answered."""
        self._limits = msgspec.structs.replace(self._limits, requests=0)
        self._update_reading()

    async def shut_down(self, reason: str, within_s: float) -> None:
        """Answer the pending requests, then close the connection. Each of the two may take `within_s`."""
        if self._open:
            await asyncio.wait(self._open.values(), timeout=within_s)
        self.end(reason)
        await asyncio.wait((self._gone,), timeout=within_s)
        self._transport.abort()
        await self._gone

    def _handle_frames(self) -> None:
        try:
            while not self._full() and (body := self._frames.take()) is not None:
                self._on_frame(body)
        except Exception as error:  # noqa: BLE001  # bad input ends this connection and must not affect the others
            self.end(f"invalid message: {error}")
        self._update_reading()

    def _full(self) -> bool:
        quick = len(self._unanswered) - self._waits
        return quick >= self._limits.requests or self._out.paused or self._transport.is_closing()

    def _update_reading(self) -> None:
        """Pause or resume reading from the socket, depending on whether there is room for more requests."""
        full = self._full()
        if full == self._reading and not self._transport.is_closing():
            self._reading = not full
            (self._transport.resume_reading if self._reading else self._transport.pause_reading)()

    def _on_frame(self, body: bytes) -> None:
        if not self.name:
            self._on_hello(self._hellos.decode(body))
            return
        frame = self._decoder.decode(body)
        if isinstance(frame, Drop):
            if self._mark_answered(frame.id):
                self._open[frame.id].cancel()
            return
        if frame.id in self._open:
            raise BadFrame(f"request id {frame.id} is still in use")
        waits = frame.ask.waits
        if waits and self._waits >= self._limits.waits:
            error = InvalidInput("connection", f"the limit of {self._limits.waits} concurrent waits is reached")
            self._out.put(self._encode(Failed(frame.id, encode_error(error))))
            return
        self._unanswered[frame.id] = waits
        self._waits += waits
        try:
            quick = self._dispatcher.quick(cast("Request[object]", frame.ask))
        except Exception as error:  # noqa: BLE001  # any error is sent to this client
            self._mark_answered(frame.id)
            self._out.put(self._encode(Failed(frame.id, self._encode_error(frame, error))))
            return
        if quick is None:
            self._begin(frame, self._serve(frame))
            return
        future, answer = quick
        self._open[frame.id] = future
        future.add_done_callback(lambda done: self._on_fast_result(frame, done, answer))

    def _on_hello(self, hello: Hello) -> None:
        self._stop_timer()
        try:
            welcome: Welcome | Refused = self._host.admit(hello)
        except WsaiosError as error:
            welcome = Refused(encode_error(error))
        self._out.put(self._encode(welcome))
        if isinstance(welcome, Refused):
            self._out.flush()
            self._transport.close()
            return
        self.name = hello.session
        self._frames.limit_bytes = self._limits.frame_bytes
        # The client has reconnected. Requests still buffered on its old connection must not be executed later.
        for other in list(self._host.sessions):
            if other is not self and other.name == self.name:
                other.end("the client has opened a new connection")

    def _begin(self, frame: RequestFrame, work: Coroutine[Any, Any, None]) -> None:
        self._open[frame.id] = task = self._loop.create_task(work)
        task.add_done_callback(lambda task: self._done(frame, task))

    def _on_fast_result(self, frame: RequestFrame, future: asyncio.Future[Any], answer: Callable[[Any], Any]) -> None:
        """Send the answer from the dispatcher's fast path, or fall back to the normal path if there is none."""
        if future.cancelled() or frame.id not in self._unanswered or self._gone.done():
            self._done(frame, future)
            return
        try:
            value = answer(future.result())
            body = None if value is None else self._answer(frame.id, value)
        except Exception as error:  # noqa: BLE001  # any error is sent to this client
            body = self._encode(Failed(frame.id, self._encode_error(frame, error)))
        if body is None:
            self._begin(frame, self._serve(frame))
        elif self._out.paused:
            self._begin(frame, self._send_answer(frame.id, body))
        else:
            if self._mark_answered(frame.id):
                self._out.put(body)
            self._done(frame, future)

    async def _serve(self, frame: RequestFrame) -> None:
        try:
            body = self._answer(frame.id, await self._dispatcher.ask(cast("Request[object]", frame.ask)))
        except Exception as error:  # noqa: BLE001  # any error is sent to this client and must not affect the others
            body = self._encode(Failed(frame.id, self._encode_error(frame, error)))
        await self._send_answer(frame.id, body)

    async def _send_answer(self, request_id: int, body: bytes) -> None:
        await self._out.room()
        # Mark it as answered before sending: the client may send its next request as soon as it has the answer.
        if self._mark_answered(request_id):
            self._out.put(body)

    def _answer(self, request_id: int, value: object) -> bytes:
        # The client decodes the value as `Raw`. Passing the value itself here encodes the frame in one pass.
        body = self._encode(Done(request_id, cast("msgspec.Raw", value)))
        if len(body) > MAX_ANSWER_BYTES:
            raise InvalidInput("answer", f"a message of {len(body)} bytes exceeds the limit of {MAX_ANSWER_BYTES}")
        return body

    def _encode_error(self, frame: RequestFrame, error: Exception) -> EncodedError:
        if not isinstance(error, WsaiosError):
            kind = type(frame.ask).__name__
            self._host.log.error("a client's request failed", request=kind, reason=f"{type(error).__name__}: {error}")
        return encode_error(error)

    def _done(self, frame: RequestFrame, task: asyncio.Future[Any]) -> None:
        del self._open[frame.id]
        if self._mark_answered(frame.id) and task.cancelled() and not self._transport.is_closing():
            self._out.put(self._encode(Failed(frame.id, encode_error(NotRunning("the request handler")))))
        if not self._reading:
            self._handle_frames()

    def _mark_answered(self, request_id: int) -> bool:
        """Mark a request as answered, and return whether it was still unanswered."""
        waits = self._unanswered.pop(request_id, None)
        self._waits -= bool(waits)
        return waits is not None

    def _close_after(self, delay_s: float, reason: str) -> None:
        self._stop_timer()
        self._timer = self._loop.call_later(delay_s, (lambda: self.end(reason)) if reason else self._transport.abort)

    def _stop_timer(self) -> None:
        timer = self._timer
        self._timer = None
        if timer is not None:
            timer.cancel()

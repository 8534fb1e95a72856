"""The door of a scheduler whose ledger is on a server: it takes in what clients left there, and answers them."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.errors import fault_of
from wsaios.api.messages import Done, Failed
from wsaios.api.requests import AnyRequest
from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.errors import Fenced, LedgerUnavailable, NotPossible, NotRunning, WrongVersion, WsaiosError
from wsaios.kernel.ids import encode
from wsaios.kernel.states import State
from wsaios.kernel.task import NewTask
from wsaios.kernel.version import __version__
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.planning.intake import leave_built
from wsaios.ports.events import Closed, Scope, Verb
from wsaios.transport.postgres.intake_reader import IntakeReader
from wsaios.transport.postgres.intake_writer import IntakeWriter
from wsaios.transport.postgres.notify import Notifier, Wakeup
from wsaios.transport.retry import RETRY_S

_LOOK_S: Final = 1.5
_FIRST_LOOK_S: Final = 5.0
_AWAITED_S: Final = 2.0
_PAUSES_S: Final = (0.1, 2.0)
_PATIENCE_S: Final = RETRY_S / 2
_ABANDONED_US: Final = 24 * 3_600_000_000
_HOUR_S: Final = 3600.0


class IntakeServer:
    """Woken by the server when something was left; now and then it looks by itself, for who died before waking it."""

    def __init__(self, url: str, parts: Wiring) -> None:
        self._loop = parts.loop
        self._clock = parts.clock
        self._log = parts.log
        self._dispatcher = Dispatcher(parts.service)
        self._alarm = Wakeup()
        self._link = SharedConnection(url, heard=self._alarm.ring, channel="in")
        self._bell = Notifier(lambda: self._link.ring("out"))
        self._taking = IntakeReader(self._link, parts.loop, parts.settings.limits.payload_bytes)
        # Not the link of the door, which must not wait for what is left here.
        self._own = SharedConnection(url)
        self._outbox = IntakeWriter(self._own, RETRY_S, self._alarm.ring)
        parts.service.submissions.keyed, parts.service.control.elsewhere = self._keyed, self._reach
        self._lifecycle = parts.lifecycle
        self._lifecycle.waits = True
        self._first_look = asyncio.Event()
        self._told: set[int] = set()
        self._open = False
        self._task: asyncio.Task[None] | None = None
        self._answering: set[asyncio.Task[None]] = set()
        self._in_hand: set[int] = set()
        self._turn = asyncio.Lock()
        self._decoder: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder(AnyRequest)
        self._encode = msgspec.msgpack.Encoder().encode
        self._deaf: Callable[[], object] = lambda: None

    async def open(self) -> None:
        """Take in what waits, and from now on what comes.

        Work starts after the first look, also when that fails or takes too long; it is awaited here for a part of that.
        """
        self._open = True
        self._deaf = self._loop.watch.listen(self._ended)
        self._loop.watch.completed = self._bell.press
        # Who waited for the owner before this one has missed how its work ended.
        self._bell.press()
        self._task = asyncio.get_running_loop().create_task(self._serve(), name="wsaios-mailroom")
        with suppress(TimeoutError):
            async with asyncio.timeout(_AWAITED_S):
                await self._first_look.wait()

    def shut(self) -> None:
        """Take in nothing more; what is left waits for the next owner. Safe to call twice."""
        self._open = False
        self._alarm.ring()

    async def close(self) -> None:
        """Answer what was asked, and let go of the server."""
        self.shut()
        self._deaf()
        if self._task is not None:
            await asyncio.wait((self._task, *self._answering), timeout=_PAUSES_S[1])
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        self._bell.press()
        await self._bell.close()
        self._dispatcher.close()
        await self._outbox.close()
        await self._own.close()
        await self._link.close()

    async def _keyed(self, new: NewTask) -> list[int]:
        """Accept a task with an idempotency key through the intake, as any client does.

        Another transaction may have that key, for as long as it likes; the commits of the owner must never wait for it.
        """
        if not self._loop.running():
            raise NotRunning
        try:
            number = await self._outbox.leave(leave_built(new))
        except LedgerUnavailable as error:
            if self._loop.running():
                raise
            raise NotRunning from error
        taken = self._taking.taken(number)
        self._alarm.ring()
        await taken
        return [number]

    def _ended(self, closed: list[Closed]) -> None:
        if closed:
            self._bell.press()

    def _looked(self) -> None:
        if not self._first_look.is_set():
            self._first_look.set()
            self._lifecycle.go()

    async def _serve(self) -> None:
        late = asyncio.get_running_loop().call_later(_FIRST_LOOK_S, self._looked)
        try:
            await self._serve_all()
        finally:
            late.cancel()
            self._taking.end()

    async def _serve_all(self) -> None:
        pause_s, tidied_s, begun = _PAUSES_S[0], float("-inf"), False
        while self._open:
            try:
                if not begun:
                    await self._send_back()
                    begun = True
                if time.monotonic() - tidied_s > _HOUR_S:
                    tidied_s = time.monotonic()
                    await self._link.change("intake_abandoned", before_us=self._clock.now_us() - _ABANDONED_US)
                await self._look()
                pause_s = _PAUSES_S[0]
            except NotRunning:
                return
            except Exception as error:  # noqa: BLE001  # whatever it is, the next client must still be heard
                self._looked()
                reason = str(error) if isinstance(error, WsaiosError) else f"{type(error).__name__}: {error}"
                self._log.warning("clients of this scheduler must wait", reason=reason, again_in_s=pause_s)
                await asyncio.sleep(pause_s)
                pause_s = min(pause_s * 2, _PAUSES_S[1])
                continue
            if self._open:
                await self._alarm.wait(_LOOK_S)

    async def _look(self) -> None:
        """Take in and answer until the intake is empty."""
        first = True
        while self._open:
            async with self._turn:
                more = await self._taking.some()
            # Where much waits, only the second round reaches single tasks behind it.
            if not (first and more):
                self._looked()
            first = False
            self._complain()
            await self._hear()
            if not more:
                break

    def _complain(self) -> None:
        for place in sorted(self._taking.unread.keys() - self._told):
            self._told.add(place)
            reason = self._taking.unread[place]
            self._log.error("a row of the intake cannot be read; a newer client left it?", place=place, reason=reason)

    async def _send_back(self) -> None:
        """Refuse what an owner before this one was asked: whoever still waits asks again.

        Nobody else may be served, for `cancel("all")` would meet work that came after its caller had given up.
        """
        if await self._link.change("send_back", body=self._encode(Failed(0, fault_of(NotRunning())))):
            self._bell.press()

    async def _hear(self) -> None:
        """Answer what was asked."""
        for number, body in await self._link.rows("asked", in_hand=list(self._in_hand)):
            self._in_hand.add(number)
            task = asyncio.get_running_loop().create_task(self._answer(number, body), name="wsaios-answer")
            self._answering.add(task)
            task.add_done_callback(self._answering.discard)

    async def _answer(self, number: int, body: bytes) -> None:
        try:
            ask = self._decoder.decode(body)
            if task := ask.inspects():
                await self._taken_in(task)
            answer = self._encode(Done(number, msgspec.Raw(self._encode(await self._dispatcher.ask(ask)))))
        except Exception as error:  # noqa: BLE001  # whatever it is, this client is told and the others do not notice
            answer = self._encode(Failed(number, fault_of(self._heard_of(error))))
        await self._tell(number, answer)

    def _heard_of(self, error: Exception) -> Exception:
        """What a client hears of an error."""
        if isinstance(error, Fenced):
            # Whoever owns the ledger by now can answer.
            return NotRunning()
        if isinstance(error, msgspec.DecodeError):
            return WrongVersion(__version__, "of another version")
        if not isinstance(error, WsaiosError):
            self._log.error("a client's question failed", reason=f"{type(error).__name__}: {error}")
        return error

    async def _tell(self, number: int, body: bytes) -> None:
        """Leave an answer, as soon as the server is there; who asked waits as long as this scheduler lives."""
        pause_s = _PAUSES_S[0]
        while True:
            try:
                await self._link.change("answered", question=number, body=body)
            except WsaiosError:
                if not self._open:
                    return
                await asyncio.sleep(pause_s)
                pause_s = min(pause_s * 2, _PAUSES_S[1])
            else:
                self._in_hand.discard(number)
                self._bell.press()
                return

    async def _reach(self, verb: Verb, scope: Scope, reason: str) -> int:
        """Have a verb concern what is in the intake as well; how many tasks of it are cancelled when they come in.

        Raises:
            NotPossible: a task stands behind what it depends on, or only a newer version can read it.
        """

        async def note(*, again: bool) -> int:
            del again
            # Not beside `IntakeReader.some`, which may have read the rows already.
            async with self._turn:
                if verb == "cancel":
                    return await self._taking.call_off(self._own, scope, reason)
                return await self._own.change("intake_call_on", batch=scope.number)

        if not self._open:
            return 0
        if scope.kind in {"lane", "all"}:
            return await self._outbox.insist(note, writes=False) if verb == "cancel" else 0
        if verb == "replay" and scope.kind == "batch":
            await self._outbox.insist(note, writes=False)
        if not await self._taken_in(scope.number):
            hint = "it waits to be taken in, behind what it depends on or for a newer version; try again later"
            name = encode(scope.number, "batch" if scope.kind == "batch" else "task")
            raise NotPossible(verb, name, State.PENDING.word, hint)
        return await self._outbox.insist(note, writes=False) if (verb, scope.kind) == ("cancel", "batch") else 0

    async def _taken_in(self, number: int) -> bool:
        """Take a task or batch in before others, if it is in the intake; False: that takes too long."""

        async def there(*, again: bool) -> bool:
            del again
            return bool(await self._own.rows("intake_of", id=number))

        if not await self._outbox.insist(there, writes=False):
            return True
        taken = self._taking.taken(number)
        self._alarm.ring()
        await asyncio.wait((taken,), timeout=_PATIENCE_S)
        return not await self._outbox.insist(there, writes=False)

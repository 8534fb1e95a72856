"""The line from a client to a ledger on a server: work is left there, and reads look into it.

The scheduler, when one lives, is asked through a table what only it knows.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from secrets import token_hex
from typing import Any, Final, TypeVar, cast

import msgspec

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.errors import error_of
from wsaios.api.messages import Done, Failed, answer_type, written
from wsaios.api.requests import (
    A,
    AnsweredBy,
    BatchOpen,
    Flush,
    FollowEnd,
    FollowNext,
    FollowOpen,
    OverviewOf,
    Ranges,
    Request,
    ResultOf,
    SubmitOne,
)
from wsaios.bootstrap.clock import SystemClock
from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput, LedgerOwned, LedgerUnavailable, NoOwner, NotRunning, WsaiosError
from wsaios.ledger.location import locate
from wsaios.ledger.postgres.async_reads import AsyncReads
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.planning.callbacks import for_the_whole
from wsaios.planning.calls import TaskBuilder
from wsaios.planning.intake import leave, leave_rows
from wsaios.scheduler.runtime.waiters import Waiters
from wsaios.scheduler.service.id_set import IdSet
from wsaios.scheduler.service.service import Service
from wsaios.scheduler.service.submit import Limits
from wsaios.scheduler.service.wait import result_of
from wsaios.transport.offline import OfflineAccess
from wsaios.transport.postgres.batch_upload import PostgresBatchUpload
from wsaios.transport.postgres.completions import CompletionListener
from wsaios.transport.postgres.intake_reader import IntakeReader
from wsaios.transport.postgres.intake_writer import IntakeWriter
from wsaios.transport.postgres.notify import Notifier
from wsaios.transport.postgres.results import Results
from wsaios.transport.retry import ConnectionLost, RetryState, reached

T = TypeVar("T")
_PAGE: Final = 2000
_AT_ONCE_S: Final = 0.05
_LOOK_S: Final = 1.0
_LOOKS: Final = 3


class RemoteLoop:
    """Stands for the loop of a scheduler in another process: what ends is heard, and nothing can be posted.

    Whatever is asked inside of ``with afar`` ends with InvalidInput when the client is closed.
    """

    core = None
    ended = None

    def __init__(self, watch: Waiters) -> None:
        self.watch = watch
        self._open = True

    def __enter__(self) -> None:
        self.check()

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: object) -> None:
        if isinstance(error, LedgerUnavailable):
            self.check()

    def running(self) -> bool:
        """Whoever waits here goes on waiting until the client is closed; the line sees to it that this ends."""
        return self._open

    def not_running(self) -> InvalidInput:
        """What everyone is told who waits then, or asks."""
        return InvalidInput("client", "it was closed; make a new one")

    def check(self) -> None:
        """Raise that, if so."""
        if not self._open:
            raise self.not_running()

    def close(self) -> None:
        """The client is closed."""
        self._open = False
        self.watch.fail(self.not_running())

    def rebuilding(self) -> bool:
        """What another process does at the moment is not known here: the ledger can be asked."""
        return False


class PostgresClient:
    """One client of one ledger on a server.

    `expects_owner`: whoever waits goes on when no owner lives, for one will come.
    """

    def __init__(self, url: str, retry_s: float) -> None:
        """`retry_s` is how long whatever was begun goes on while the server or the owner is away.

        Raises:
            InvalidInput: `url` names no place for a ledger.
            MissingExtra: the driver is not installed.
        """
        self.name = locate(url).name
        self.retry_s = retry_s
        self.session = token_hex(8)
        self.expects_owner = False
        limits, self._clock, watch = Limits(), SystemClock(), Waiters()
        self._ends = CompletionListener(url, watch, retry_s)
        self._link = link = self._ends.link
        reads: Any = AsyncReads(link)
        self._afar = RemoteLoop(watch)
        self._dispatcher = Dispatcher(Service(cast("Any", self._afar), reads, _awaited, self._clock, limits))
        self._calls = TaskBuilder(limits.payload_bytes)
        self._results = Results(link, watch)
        self._bell = Notifier(lambda: link.ring("in"))
        self._outbox = IntakeWriter(link, retry_s, self._bell.press)
        self._withdrawing: set[asyncio.Task[None]] = set()
        self._making = asyncio.Lock()
        self._visited = False
        self._url = url
        self.alone = OfflineAccess(url, self.name, lambda: self.name, self._take_in)
        self._replies: msgspec.msgpack.Decoder[Done | Failed] = msgspec.msgpack.Decoder(Done | Failed)

    async def ask(self, ask: Request[A], *, patient: bool = False) -> A:
        """The answer; `patient`: wait for an owner as long as it takes.

        Raises:
            Unacknowledged: nobody knows whether a write was done.
            NoOwner: nobody lives who could answer.
            LedgerOwned: a scheduler lives that answers no clients.
            LedgerUnavailable: the server is not there.
            InvalidInput: the client is closed, or was meanwhile.
        """
        with self._afar:
            if isinstance(ask, SubmitOne):
                return cast("A", await self._submit(ask))
            if ask.answered_by is AnsweredBy.OWNER:
                return await self._asked(ask)
            if isinstance(ask, OverviewOf):
                # It counts everything, which takes long on a large ledger.
                found = await self._known_better(ask, self.retry_s)
                return cast("A", msgspec.structs.replace(found, owned=await self._ends.owner() is not None))
            if ask.answered_by is AnsweredBy.OWNER_OR_LEDGER:
                return await self._known_better(ask, _LOOK_S)
            if ask.waits:
                return await self._await(ask, patient=patient)
            return await self._read(ask)

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Pages of (id, state) of every task of the ranges as it ends, each once.

        Raises:
            NoOwner: nobody lives, and not all have ended.
            InvalidInput: the client is closed, or was meanwhile.
        """
        places, dispatcher = IdSet(ranges), self._dispatcher
        with self._afar:
            async with self._insisting(self._ends.heard):
                handle = await dispatcher.ask(FollowOpen(ranges))
                try:
                    while places.left:
                        self._afar.check()
                        page = await self._attended(
                            lambda: dispatcher.ask(FollowNext(handle, _PAGE)),
                            lambda: f"{places.left} of the tasks have not ended",
                        )
                        fresh = [each for each in page if places.mark(each[0])]
                        if fresh:
                            yield fresh
                        if not page:
                            return
                finally:
                    await dispatcher.ask(FollowEnd(handle))

    async def upload(self, opening: BatchOpen) -> PostgresBatchUpload:
        """A batch that is open for rows.

        Raises:
            InvalidInput: an option that no row can have.
        """
        meta: Any = checked(opening.meta, "meta")
        like = leave_rows(self._calls, opening.handler, opening.options)
        return PostgresBatchUpload(
            self._outbox, self.name, like, self._made, keep=opening.keep, meta=for_the_whole(like.task, meta)
        )

    async def flush(self) -> None:
        """Return when everything that the owner was told before is durable."""
        with self._afar:
            if await self._ends.owner(now=True) is not None:
                await self.ask(Flush())

    async def close(self) -> None:
        """End every wait, and the connections; what was submitted stays."""
        if not self._afar.running():
            return
        # First of all, for the rest may take long when the server is away. It ends those who follow, too.
        self._afar.close()
        self._ends.give_up()
        await asyncio.gather(*self._withdrawing, return_exceptions=True)
        await self._outbox.close()
        await self._bell.close()
        await self._ends.close()
        await self.alone.close()
        await self._link.close()

    async def _submit(self, ask: SubmitOne) -> int:
        left = leave(self._calls, ask.handler, ask.arguments, ask.options)
        return await self._made(lambda: self._outbox.leave(left))

    async def _asked(self, ask: Request[A]) -> A:
        if ask.may_create_ledger():
            return await self._made(lambda: self._over_restarts(ask))
        return await self._over_restarts(ask)

    async def _await(self, ask: Request[A], *, patient: bool) -> A:
        if isinstance(ask, ResultOf):
            # It may have ended long ago.
            closed = await self._insist(lambda: self._results.ended(ask.task))
            if closed is not None:
                return cast("A", result_of(closed))

        async def work() -> Any:
            if isinstance(ask, ResultOf):
                return await self._insist(lambda: self._results.awaited(ask.task))
            return await self._insist(lambda: self._dispatcher.ask(ask))

        async with self._insisting(self._ends.heard):
            if patient or self.expects_owner:
                return cast("A", await work())
            return cast("A", await self._attended(work, lambda: "not everything that was asked for has ended"))

    async def _read(self, ask: Request[A]) -> A:
        """An answer out of the ledger itself."""
        return await self._insist(lambda: self._dispatcher.ask(ask))

    async def _attended(self, work: Callable[[], Awaitable[T]], what: Callable[[], str]) -> T:
        """Wait for what an owner must do; when none lives for too long, no more. `what` is what it was, for people."""
        task: asyncio.Future[T] = asyncio.ensure_future(work())
        try:
            # Most of what is waited for is there at once, or a moment later.
            await asyncio.wait((task,), timeout=None if self.expects_owner else _AT_ONCE_S)
            if task.done():
                return task.result()
            async with self._insisting(self._ends.abandoned) as nobody:
                await asyncio.wait((task, nobody), return_when=asyncio.FIRST_COMPLETED)
            if not task.done():
                raise NoOwner(self.name, what())
            return task.result()
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    async def _known_better(self, ask: Request[A], within_s: float) -> A:
        """The owner's answer when it comes in time, for it knows more than the ledger; else the ledger's."""
        with suppress(ConnectionLost, NotRunning, LedgerOwned, LedgerUnavailable):
            if await self._ends.owner(now=True) is not None:
                return await self._talk(ask, within_s)
        return await self._read(ask)

    async def _over_restarts(self, ask: Request[A]) -> A:
        """The owner's answer, or that of whoever holds the ledger while there is none."""
        trouble = RetryState(self.name, self.retry_s, writes=ask.writes)
        while True:
            try:
                if await self._insist(partial(self._ends.owner, now=True)) is None:
                    return await self._without_owner(ask)
                return await self._insist(partial(self._talk, ask, self.retry_s, patient=True))
            except (ConnectionLost, WsaiosError) as error:
                wanted = reached(ask, error) if trouble.lost else None
                if wanted is not None:
                    return cast("A", wanted)
                await trouble.meet(error, again=ask.may_resend())
                ask = ask.resent()

    async def _without_owner(self, ask: Request[A]) -> A:
        """The answer of whoever holds the ledger for it.

        Raises:
            NoOwner: only an owner can give it.
            NotRunning: the same, but one is about to take over: ask again.
        """
        try:
            return await self.alone.ask(ask)
        except NoOwner as error:
            if await self._insist(self._ends.standby_there):
                raise NotRunning from error
            raise

    async def _talk(self, ask: Request[A], within_s: float, *, patient: bool = False) -> A:
        """The owner's answer; `patient`: an owner that lives and has the question may take longer.

        Raises:
            Lost: nobody knows whether the owner had the question; it is not there any more.
            LedgerUnavailable: nothing was asked.
        """
        async with self._ends.heard():
            return await self._answered(ask, within_s, patient=patient)

    async def _answered(self, ask: Request[A], within_s: float, *, patient: bool) -> A:
        """The same; the question is withdrawn when its caller gives up, be it on its way still."""
        number = (await self._outbox.lease(1)).first
        asked = asyncio.ensure_future(self._link.change("ask", question=number, body=written(ask)))
        try:
            await asyncio.shield(asked)
            reply = self._replies.decode(await self._told(number, within_s, patient=patient))
        except LedgerUnavailable as error:
            await self._retract(number)
            raise ConnectionLost(str(error)) from error
        except BaseException:
            withdrawing = asyncio.get_running_loop().create_task(self._withdraw(number, asked), name="wsaios-withdraw")
            self._withdrawing.add(withdrawing)
            withdrawing.add_done_callback(self._withdrawing.discard)
            raise
        if isinstance(reply, Failed):
            raise error_of(reply.fault)
        found: A = msgspec.msgpack.decode(reply.value, type=answer_type(type(ask)))
        return found

    async def _told(self, number: int, within_s: float, *, patient: bool) -> bytes:
        answers = self._ends.answers
        told: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        answers[number] = told
        if not self._afar.running():
            self._ends.give_up()
        self._bell.press()
        until_s, looks = time.monotonic() + within_s, 0
        try:
            while not (await asyncio.wait((told,), timeout=min(_LOOK_S, within_s)))[0]:
                owner = await self._ends.owner()
                if owner is not None and time.monotonic() < until_s:
                    continue
                if not await self._link.change("withdraw", question=number):
                    if patient and owner is not None and await self._link.rows("in_hand", question=number):
                        continue
                    looks += 1
                    if patient and looks < _LOOKS:
                        # The answer may just have come.
                        continue
                    raise ConnectionLost("the scheduler took the question and gave no answer")
                if owner is None:
                    raise NotRunning
                raise LedgerOwned(self.name, owner.described(), "it gives no answers; see whether it stands still")
        finally:
            answers.pop(number, None)
        return told.result()

    async def _withdraw(self, number: int, asked: "asyncio.Future[int]") -> None:
        with suppress(WsaiosError):
            await asked
            await self._link.change("withdraw", question=number)

    async def _retract(self, number: int) -> None:
        """Have nobody take a question that may come to the server still over a session that was lost."""

        async def withdraw(*, again: bool) -> None:
            del again
            await self._link.settle()
            await self._link.change("withdraw", question=number)

        with suppress(WsaiosError):
            await self._outbox.insist(withdraw, writes=False)

    async def _insist(self, work: Callable[[], Awaitable[T]]) -> T:
        """Ask again while the server is away, for it may be restarting."""
        until_s = time.monotonic() + self.retry_s
        while True:
            self._afar.check()
            try:
                return await work()
            except LedgerUnavailable as error:
                if time.monotonic() > until_s or error.unmade or not self._link.doubtful:
                    raise
            await asyncio.sleep(_AT_ONCE_S)

    @asynccontextmanager
    async def _insisting(self, block: Callable[[], AbstractAsyncContextManager[T]]) -> AsyncIterator[T]:
        """The same for entering a block."""
        async with AsyncExitStack() as stack:
            yield await self._insist(lambda: stack.enter_async_context(block()))

    async def _made(self, work: Callable[[], Awaitable[T]]) -> T:
        """What the work brings, on a ledger that is made for it when there is none."""
        try:
            return await work()
        except LedgerUnavailable as error:
            if not error.unmade:
                raise
            async with self._making:
                if not self._visited:
                    with suppress(LedgerOwned):
                        await self.alone.visit(_nothing)
                    self._visited = True
            return await work()

    async def _take_in(self, parts: Wiring) -> None:
        """What changes tasks must know those that were left before.

        Nobody here knows their handlers, whose defaults they then miss.
        """
        link = SharedConnection(self._url)
        try:
            taking = IntakeReader(link, parts.loop, parts.settings.limits.payload_bytes)
            while await taking.some():
                pass
        finally:
            await link.close()


def _awaited(read: Callable[..., Awaitable[Any]], *given: object) -> Awaitable[Any]:
    return read(*given)


async def _nothing(_: object) -> None:
    """Hold the ledger, which makes it."""

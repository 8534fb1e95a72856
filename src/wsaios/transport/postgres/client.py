"""The client transport for a PostgreSQL ledger.

New work is written to the intake, and reads query the ledger directly. Requests that need the running scheduler are
sent to it through a table.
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
    """A stand-in for the `Loop` of a scheduler in another process. It reports completions but accepts no events.

    As a context manager, it raises `InvalidInput` if the client is closed before the block, or if closing it made the
    block fail with `LedgerUnavailable`.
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
        """Return whether the client is open. `PostgresClient` itself ends waits when no owner is running."""
        return self._open

    def not_running(self) -> InvalidInput:
        """Return the error that waits and requests get once the client is closed."""
        return InvalidInput("client", "it was closed; make a new one")

    def check(self) -> None:
        """Raise `InvalidInput` if the client is closed."""
        if not self._open:
            raise self.not_running()

    def close(self) -> None:
        """Mark the client as closed and fail all waits."""
        self._open = False
        self.watch.fail(self.not_running())

    def rebuilding(self) -> bool:
        """Return False: the state of a remote core is unknown here, and the ledger can always be queried."""
        return False


class PostgresClient:
    """A client of one PostgreSQL ledger.

    Attributes:
        expects_owner: keep waiting when no scheduler is running, because one is going to start.
    """

    def __init__(self, url: str, retry_s: float) -> None:
        """Prepare the client. `retry_s` is how long an operation is retried while the database or owner is away.

        Raises:
            InvalidInput: `url` is not a valid ledger URL.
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
        """Route a request and return its answer. With `patient`, wait for an owner without a time limit.

        Raises:
            Unacknowledged: it is unknown whether a write took effect.
            NoOwner: the request needs a scheduler and none is running.
            LedgerOwned: the running scheduler does not answer clients.
            LedgerUnavailable: the database is unreachable.
            InvalidInput: the client was closed before or during the request.
        """
        with self._afar:
            if isinstance(ask, SubmitOne):
                return cast("A", await self._submit(ask))
            if ask.answered_by is AnsweredBy.OWNER:
                return await self._asked(ask)
            if isinstance(ask, OverviewOf):
                # An overview counts everything, which is slow on a large ledger, so the owner gets more time.
                found = await self._known_better(ask, self.retry_s)
                return cast("A", msgspec.structs.replace(found, owned=await self._ends.owner() is not None))
            if ask.answered_by is AnsweredBy.OWNER_OR_LEDGER:
                return await self._known_better(ask, _LOOK_S)
            if ask.waits:
                return await self._await(ask, patient=patient)
            return await self._read(ask)

    async def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once.

        Raises:
            NoOwner: some tasks are unfinished and no scheduler is running.
            InvalidInput: the client was closed before or during the iteration.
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
        """Start the upload of a batch.

        Raises:
            InvalidInput: an option is not allowed for a batch.
        """
        meta: Any = checked(opening.meta, "meta")
        like = leave_rows(self._calls, opening.handler, opening.options)
        return PostgresBatchUpload(
            self._outbox, self.name, like, self._made, keep=opening.keep, meta=for_the_whole(like.task, meta)
        )

    async def flush(self) -> None:
        """Wait until everything that the owner has received is committed; return at once if there is no owner."""
        with self._afar:
            if await self._ends.owner(now=True) is not None:
                await self.ask(Flush())

    async def close(self) -> None:
        """Fail all waits and close the connections. Submitted work is not affected."""
        if not self._afar.running():
            return
        # Fail the waits and completion streams first: the rest can be slow if the database is unreachable.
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
            # The task may have finished already, and then there is no need to listen.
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
            return cast("A", await self._attended(work, lambda: "the requested work has not finished"))

    async def _read(self, ask: Request[A]) -> A:
        """Answer a request by querying the ledger."""
        return await self._insist(lambda: self._dispatcher.ask(ask))

    async def _attended(self, work: Callable[[], Awaitable[T]], what: Callable[[], str]) -> T:
        """Await work that needs an owner, and raise `NoOwner` if none is running for too long.

        `what` describes the unfinished work for the error message.
        """
        task: asyncio.Future[T] = asyncio.ensure_future(work())
        try:
            # Most waits end almost at once, which saves the check for an owner.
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
        """Return the owner's answer, which is more detailed, if it arrives in time; otherwise query the ledger."""
        with suppress(ConnectionLost, NotRunning, LedgerOwned, LedgerUnavailable):
            if await self._ends.owner(now=True) is not None:
                return await self._talk(ask, within_s)
        return await self._read(ask)

    async def _over_restarts(self, ask: Request[A]) -> A:
        """Send a request to the owner, retrying across restarts. Without an owner, answer it offline."""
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
        """Answer a request in this process, taking temporary ownership if needed.

        Raises:
            NoOwner: the request needs a running scheduler.
            NotRunning: it needs one and a standby is about to take over, so the caller should retry.
        """
        try:
            return await self.alone.ask(ask)
        except NoOwner as error:
            if await self._insist(self._ends.standby_there):
                raise NotRunning from error
            raise

    async def _talk(self, ask: Request[A], within_s: float, *, patient: bool = False) -> A:
        """Send a request to the owner and return its answer.

        With `patient`, a running owner that has picked up the request may take longer than `within_s`.

        Raises:
            ConnectionLost: the owner may or may not have received the request, which is no longer queued.
            LedgerUnavailable: the request was not sent.
        """
        async with self._ends.heard():
            return await self._answered(ask, within_s, patient=patient)

    async def _answered(self, ask: Request[A], within_s: float, *, patient: bool) -> A:
        """Insert the request and await the reply. If the caller is cancelled, withdraw it, even during the insert."""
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
                        # The answer may have been written just now.
                        continue
                    raise ConnectionLost("the scheduler received the request but did not answer")
                if owner is None:
                    raise NotRunning
                raise LedgerOwned(self.name, owner.described(), "it is not responding; check whether it is hung")
        finally:
            answers.pop(number, None)
        return told.result()

    async def _withdraw(self, number: int, asked: "asyncio.Future[int]") -> None:
        with suppress(WsaiosError):
            await asked
            await self._link.change("withdraw", question=number)

    async def _retract(self, number: int) -> None:
        """Withdraw a request whose insert may still reach the database over a lost connection."""

        async def withdraw(*, again: bool) -> None:
            del again
            await self._link.settle()
            await self._link.change("withdraw", question=number)

        with suppress(WsaiosError):
            await self._outbox.insist(withdraw, writes=False)

    async def _insist(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work`, retrying for up to `retry_s` after a lost connection, since the database may be restarting."""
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
        """Enter a context manager, retrying after a lost connection as `_insist` does."""
        async with AsyncExitStack() as stack:
            yield await self._insist(lambda: stack.enter_async_context(block()))

    async def _made(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work`. If the ledger does not exist, create it and run `work` again."""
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
        """Admit everything in the intake, so that an offline change to tasks covers those submitted earlier.

        This process does not know their handlers, so these tasks do not get the handlers' default options.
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
    """Do nothing: taking ownership is enough to create the ledger."""

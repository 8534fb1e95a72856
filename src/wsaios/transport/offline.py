"""Client access to a ledger while no scheduler is running: direct reads, and temporary ownership for writes."""

import asyncio
import os
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.requests import (
    A,
    ActOn,
    Changes,
    Request,
    Responder,
)
from wsaios.bootstrap.settings import Settings
from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import LedgerUnavailable, NoOwner, NotRunning, WsaiosError
from wsaios.ledger.location import locate
from wsaios.ledger.sqlite.forks import inherited

Errand = Callable[[Responder], Awaitable[A]]


class _Waiting(NamedTuple):
    """An operation that waits for temporary ownership of the ledger."""

    errand: Errand[Any]
    answer: "asyncio.Future[Any]"
    about: Changes


class OfflineAccess:
    """Answers requests in the client's process, as far as that is possible without running any task."""

    def __init__(
        self,
        url: str,
        name: str,
        identity: Callable[[], str],
        first: Callable[[Wiring], Awaitable[None]] | None = None,
    ) -> None:
        """Prepare the access without opening the ledger.

        Args:
            url: the ledger's URL.
            name: the ledger's name in messages.
            identity: returns a string that changes when the ledger is replaced, and is empty if the ledger is missing.
            first: runs at the start of a temporary ownership in which an operation changes existing tasks.
        """
        self._first = first
        self._url = url
        self._path = locate(url).path
        self._identity = identity
        self._name = name
        self._reading: tuple[str, Wiring, Dispatcher] | None = None
        self._errands: deque[_Waiting] = deque()
        self._worker: asyncio.Task[None] | None = None

    async def ask(self, ask: Request[A]) -> A:
        """Execute a request and return its answer.

        Raises:
            NoOwner: only a running scheduler can answer it.
            LedgerOwned: a scheduler has started in the meantime; send the request there.
            LedgerUnavailable: the ledger does not exist or cannot be read.
        """
        if ask.writes:
            self._check(ask)
            return await self.visit(lambda dispatcher: dispatcher.ask(ask), about=ask.changes())
        reader = self.reader()
        try:
            return await reader.ask(ask)
        except NotRunning:
            raise NoOwner(self._name, "the requested work has not finished") from None

    def reader(self) -> Dispatcher:
        """Return a dispatcher for reads, reopening it if the ledger was replaced.

        Raises:
            NoOwner: this process was forked while the file was open.
        """
        self._check_fork()
        now = self._identity()
        if self._reading is not None and self._reading[0] != now:
            self._stop_reading()
        if self._reading is None:
            parts = self._parts()
            parts.reader.start()
            self._reading = (now, parts, Dispatcher(parts.service))
        return self._reading[2]

    async def visit(self, errand: Errand[A], *, about: Changes = "") -> A:
        """Run an operation under temporary ownership of the ledger. Concurrent operations share one ownership.

        Raises:
            LedgerOwned: a scheduler owns the ledger.
        """
        self._check_fork()
        future: asyncio.Future[A] = asyncio.get_running_loop().create_future()
        self._errands.append(_Waiting(errand, future, about))
        if self._worker is None:
            self._worker = asyncio.get_running_loop().create_task(self._work(), name="wsaios-temporary-owner")
        return await future

    async def close(self) -> None:
        """Wait for the pending operations, then close the reader."""
        if self._worker is not None:
            await asyncio.wait((self._worker,))
        self._stop_reading()

    def _check_fork(self) -> None:
        if self._path is not None and inherited(self._path):
            raise NoOwner(self._name, "this process was forked while the file was open and cannot use it")

    def _check(self, ask: Request[Any]) -> None:
        if not ask.may_create_ledger() and self._identity() == "":
            raise LedgerUnavailable.missing(self._name)
        if isinstance(ask, ActOn) and ask.scope.kind == "lane":
            raise NoOwner(self._name, "only a scheduler knows what belongs to a lane")

    def _parts(self, *, on_runs: bool = False) -> Wiring:
        return Wiring(self._url, Settings(only_client=True, carries=on_runs), Handlers(), {})

    def _stop_reading(self) -> None:
        reading, self._reading = self._reading, None
        if reading is not None:
            _, parts, dispatcher = reading
            dispatcher.close()
            parts.reader.stop()
            parts.ledger.close()

    async def _work(self) -> None:
        try:
            while self._errands:
                await self._visit()
        finally:
            self._worker = None
            self._fail(NotRunning("the client's ledger writer"))

    async def _visit(self) -> None:
        on_runs = self._errands[0].about == "runs"
        parts = self._parts(on_runs=on_runs)
        try:
            await parts.loop.start(f"client, process {os.getpid()}")
        except WsaiosError as error:
            self._fail(error)
            return
        parts.reader.start()
        dispatcher = Dispatcher(parts.service)
        errands = [each for each in self._errands if (each.about == "runs") == on_runs]
        self._errands = deque(each for each in self._errands if (each.about == "runs") != on_runs)
        answers: list[Any] = [NotRunning("the client's ledger writer")] * len(errands)
        try:
            if self._first is not None and any(each.about == "tasks" for each in errands):
                await self._first(parts)
            answers = await asyncio.gather(*(each.errand(dispatcher) for each in errands), return_exceptions=True)
        finally:
            dispatcher.close()
            await parts.loop.stop()
            parts.reader.stop()
            # Answer only after releasing the ledger: the caller may start a scheduler next.
            for each, answer in zip(errands, answers, strict=True):
                _settle(each.answer, answer)

    def _fail(self, error: Exception) -> None:
        errands, self._errands = self._errands, deque()
        for each in errands:
            _settle(each.answer, error)


def _settle(future: "asyncio.Future[Any]", answer: object) -> None:
    if future.done():
        return
    if isinstance(answer, BaseException):
        future.set_exception(answer)
    else:
        future.set_result(answer)

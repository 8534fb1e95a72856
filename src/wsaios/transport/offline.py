"""Client access to a ledger while no scheduler is running: direct reads, and temporary leadership for writes."""

import asyncio
import os
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from importlib.resources import files
from typing import Any, NamedTuple

from wsaios.bootstrap.ledgers import refuse_older_schema
from wsaios.bootstrap.settings import Settings
from wsaios.bootstrap.wiring import Wiring
from wsaios.engines.invoke.handlers import Handlers
from wsaios.kernel.errors import LedgerOwned, LedgerUnavailable, NoOwner, NotRunning, WsaiosError
from wsaios.ledger.location import locate
from wsaios.ledger.sqlite.forks import inherited
from wsaios.registry.provider_batches import connect_provider_batches
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.requests import (
    ActOn,
    Changes,
    ListBatches,
    Request,
    Responder,
)
from wsaios.scheduler.service.futures import settle

type Operation[A] = Callable[[Responder], Awaitable[A]]

# Opening a ledger calls this, which imports more at its first call. A fork waits only for this module's imports.
files("wsaios.ledger")


class _Pending(NamedTuple):
    """An operation that waits for temporary leadership of the ledger."""

    operation: Operation[Any]
    answer: asyncio.Future[Any]
    changes: Changes


class OfflineAccess:
    """Answers requests in the client's process, as far as that is possible without running any task."""

    def __init__(
        self,
        url: str,
        name: str,
        identity: Callable[[], str],
        before_task_changes: Callable[[Wiring], Awaitable[None]] | None = None,
    ) -> None:
        """Prepare the access without opening the ledger.

        Args:
            url: the ledger's URL.
            name: the ledger's name in messages.
            identity: returns a string that changes when the ledger is replaced, and is empty if the ledger is missing.
            before_task_changes: runs first in a temporary leadership that changes existing tasks.
        """
        self._before_task_changes = before_task_changes
        self._url = url
        self._path = locate(url).path
        self._identity = identity
        self._name = name
        self._reading: tuple[str, Wiring, Dispatcher] | None = None
        self._pending: deque[_Pending] = deque()
        self._worker: asyncio.Task[None] | None = None

    async def ask[A](self, request: Request[A]) -> A:
        """Execute a request and return its answer.

        Raises:
            NoOwner: only a running scheduler can answer it.
            LedgerOwned: a scheduler has started in the meantime; send the request there.
            LedgerUnavailable: the ledger does not exist or cannot be read, or it is older and the request only reads.
        """
        if request.writes:
            self._check(request)
            if request.only_reads():
                await asyncio.to_thread(refuse_older_schema, self._url)
            return await self.run_as_leader(lambda dispatcher: dispatcher.ask(request), changes=request.changes())
        reader = self.reader()
        try:
            return await reader.ask(request)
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
            wiring = self._new_wiring()
            wiring.reader.start()
            self._reading = (now, wiring, Dispatcher(wiring.service))
        return self._reading[2]

    async def run_as_leader[A](self, operation: Operation[A], *, changes: Changes = "") -> A:
        """Run an operation under temporary leadership of the ledger. Concurrent operations share one leadership.

        Raises:
            LedgerOwned: a scheduler owns the ledger.
        """
        self._check_fork()
        future: asyncio.Future[A] = asyncio.get_running_loop().create_future()
        self._pending.append(_Pending(operation, future, changes))
        if self._worker is None:
            self._worker = asyncio.get_running_loop().create_task(self._run_pending(), name="wsaios-temporary-leader")
        return await future

    async def close(self) -> None:
        """Wait for the pending operations, then close the reader."""
        if self._worker is not None:
            await asyncio.wait((self._worker,))
        self._stop_reading()

    def _check_fork(self) -> None:
        if self._path is not None and inherited(self._path):
            raise NoOwner(self._name, "this process was forked while the file was open and cannot use it")

    def _check(self, request: Request[Any]) -> None:
        if not request.may_create_ledger() and self._identity() == "":
            raise LedgerUnavailable.missing(self._name)
        if isinstance(request, ActOn) and request.scope.kind == "lane":
            raise NoOwner(self._name, "only a scheduler knows what belongs to a lane")

    def _new_wiring(self, *, on_runs: bool = False) -> Wiring:
        settings = Settings(only_client=True, carries=on_runs)
        wiring = Wiring(
            self._url, settings, Handlers(), {}, check_params=None, describe=None, take_offer=lambda spec: spec
        )
        connect_provider_batches(wiring, Handlers(), {})
        return wiring

    def _stop_reading(self) -> None:
        reading = self._reading
        self._reading = None
        if reading is not None:
            _, wiring, dispatcher = reading
            dispatcher.close()
            wiring.reader.stop()
            wiring.ledger.close()

    async def _run_pending(self) -> None:
        try:
            while self._pending:
                await self._run_as_leader()
        finally:
            self._worker = None
            self._fail(NotRunning("the client's ledger writer"))

    async def _run_as_leader(self) -> None:
        on_runs = self._pending[0].changes == "runs"
        wiring = self._new_wiring(on_runs=on_runs)
        try:
            await wiring.loop.start(f"client, process {os.getpid()}")
        except WsaiosError as error:
            self._fail(error)
            return
        wiring.reader.start()
        dispatcher = Dispatcher(wiring.service)
        operations = [pending for pending in self._pending if (pending.changes == "runs") == on_runs]
        self._pending = deque(pending for pending in self._pending if (pending.changes == "runs") != on_runs)
        answers: list[Any] = [NotRunning("the client's ledger writer")] * len(operations)
        try:
            if self._before_task_changes is not None and any(pending.changes == "tasks" for pending in operations):
                await self._before_task_changes(wiring)
            answers = await asyncio.gather(
                *(pending.operation(dispatcher) for pending in operations), return_exceptions=True
            )
        finally:
            dispatcher.close()
            await wiring.loop.stop()
            wiring.reader.stop()
            # Answer only after releasing the ledger: the caller may start a scheduler next.
            for pending, answer in zip(operations, answers, strict=True):
                settle(pending.answer, answer)

    def _fail(self, error: Exception) -> None:
        operations = self._pending
        self._pending = deque()
        for pending in operations:
            settle(pending.answer, error)


async def migrate_if_older(url: str) -> None:
    """Migrate a ledger whose schema is too old for a client to read, unless a scheduler runs on it."""
    location = locate(url)
    access = OfflineAccess(url, location.name, lambda: url)
    try:
        await access.ask(ListBatches(1))
    except LedgerUnavailable as error:
        if error.schema:
            with suppress(LedgerOwned):
                await access.run_as_leader(lambda leader: leader.ask(ListBatches(1)))
    finally:
        await access.close()

"""The host of a run when no long-lived scheduler owns the ledger: its own scheduler, or that of an earlier run."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, Any, Final, TypeVar

from wsaios.batches.hosts.driver import TICK_S, BatchListener, CommandHost, Host, Rows
from wsaios.batches.hosts.owner import OwnerHost
from wsaios.batches.hosts.run_claims import Claims
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.plan.request import BatchRequest
from wsaios.batches.plan.supplied import Supplied
from wsaios.bootstrap.settings import GRACE_S
from wsaios.engines.invoke.owner import NO_OWNER, OWNER
from wsaios.kernel.batch_progress import BatchProgress
from wsaios.kernel.errors import LedgerOwned, NotRunning, Unacknowledged
from wsaios.kernel.task import Batch
from wsaios.ledger.location import locate
from wsaios.ledger.ownership import Holder, holder_of
from wsaios.registry.working_dir import ledger_from
from wsaios.scheduler.api.requests import A, BatchLookUp, Request, Responder
from wsaios.transport.offline import OfflineAccess
from wsaios.transport.retry import ConnectionLost

if TYPE_CHECKING:
    from wsaios.batches.hosts.joined import JoinedHost

T = TypeVar("T")
_JOIN_AGAIN_TICKS: Final = 20


class OwnerOrJoinedHost(CommandHost):
    """Owns the ledger if it is free. Otherwise joins the run that owns it, or waits if that cannot run the plan.

    When that run ends or dies, this choice is made again, and the requests that it left unanswered are repeated.
    """

    def __init__(self, url: str, grace_s: float = GRACE_S, supplied: Supplied | None = None) -> None:
        self._supplied = supplied or Supplied(writes_file=True)
        self.url = url
        self._grace_s = grace_s
        self._location = locate(url)
        self._claims: Claims | None = None
        self._host: OwnerHost | JoinedHost | None = None
        self._connecting: asyncio.Task[Host] | None = None
        self._released: Batch | None = None
        self._stopping = False
        self._said = ""

    @property
    def runs_here(self) -> bool:
        """Whether this process has called the handlers."""
        return isinstance(self._host, OwnerHost)

    async def planning(self, request: BatchRequest) -> tuple[BatchRequest, Supplied]:
        """Return the request as it is. The run plans with its own handlers, whichever process then calls them."""
        return request, self._supplied

    async def start(self, plan: BatchPlan, who: str, listener: BatchListener) -> None:
        """Begin to reach a scheduler. The first request waits for that, and raises its errors."""
        self._plan = plan
        self._who = who
        self._listener = listener
        # Inside a handler, the owner may be waiting for this very call.
        self._may_share = OWNER.get() is NO_OWNER
        self._connecting = asyncio.ensure_future(self._connect())

    async def finish(self) -> None:
        """Wait for the calls of other runs that this process has begun."""
        if isinstance(self._host, OwnerHost):
            await self._host.finish_other_runs(self._listener.note)

    async def stop(self) -> None:
        """Leave the scheduler, or stop it if it is this run's own."""
        connecting = self._connecting
        self._connecting = None
        self._stopping = True
        if connecting is None:
            return
        try:
            await asyncio.gather(connecting, return_exceptions=True)
            if self._host is not None:
                await self._host.stop()
        finally:
            if self._claims is not None:
                self._claims.release()

    @asynccontextmanager
    async def afterwards(self) -> AsyncIterator[Responder]:
        """Yield a reader of what the ledger has stored, which may be less than a scheduler had in memory."""
        access = OfflineAccess(self._address(), self._location.name, lambda: self.url)
        try:
            yield access.reader()
        finally:
            await access.close()

    async def ask(self, request: Request[A], /) -> A:
        """Return the answer to a request."""
        return await self._repeated(lambda host: host.ask(request))

    async def checked(self, plan: BatchPlan, listener: BatchListener, wait_s: float | None) -> BatchPlan:
        """Return the plan whose rows are submitted."""
        return await self._repeated(lambda host: host.checked(plan, listener, wait_s))

    async def submit(self, handler: str, rows: Rows, options: dict[str, Any], key: str, meta: dict[str, Any]) -> Batch:
        """Accept the batch once, even if the owner changes meanwhile."""
        before = await self.ask(BatchLookUp(key))
        is_first = True

        async def submit_once(host: Host) -> Batch:
            nonlocal is_first
            stored = None if is_first else await host.ask(BatchLookUp(key))
            is_first = False
            if stored is not None and (before is None or stored.batch.id != before.batch.id):
                return stored.batch
            return await host.submit(handler, rows, options, key, meta)

        return await self._repeated(submit_once)

    async def release(self, batch: Batch, listener: BatchListener) -> None:
        """Let the rows of the batch start, on this scheduler and on any that follows it."""
        await self._repeated(lambda host: host.release(batch, listener))
        self._released = batch

    async def wait(self, batch: Batch) -> None:
        """Wait until every row of the batch has finished."""
        await self._repeated(lambda host: host.wait(batch))

    async def final_progress(self, batch: Batch) -> BatchProgress:
        """Return the progress of a batch that has finished."""
        return await self._repeated(lambda host: host.final_progress(batch))

    async def _repeated(self, operation: Callable[[Host], Awaitable[T]]) -> T:
        while (connecting := self._connecting) is not None:
            host = connecting.result() if connecting.done() else await asyncio.shield(connecting)
            try:
                return await operation(host)
            except (ConnectionLost, NotRunning, Unacknowledged):
                if isinstance(host, OwnerHost):
                    raise
                if connecting is self._connecting:
                    self._connecting = asyncio.ensure_future(self._connect())
        raise NotRunning

    async def _connect(self) -> Host:
        if self._claims is None and (path := self._location.path) is not None:
            self._claims = Claims(self._location.name, path, self._who)
            await self._claims.acquire(self._plan, self._wait_for)
        while True:
            if self._host is not None:
                await self._host.stop()
            with suppress(ConnectionLost):
                if (host := await self._own_or_join()) is not None:
                    if self._released is not None:
                        await host.continue_batch(self._released)
                    return host
            await asyncio.sleep(TICK_S)

    async def _own_or_join(self) -> "OwnerHost | JoinedHost | None":
        """Return a scheduler that can run the plan, or None if this must be tried again."""
        if self._stopping:
            raise NotRunning
        if (holder := self._holder()) is not None and holder.is_run and self._may_share:
            return await self._join(holder)
        own = OwnerHost(self._plan, self._address(), self._grace_s)
        self._host = None
        try:
            await own.start(self._who)
        except LedgerOwned:
            holder = self._holder()
            if self._location.remote or not self._may_share or (holder is not None and not holder.is_run):
                raise
            return None
        self._host = own
        return own

    async def _join(self, holder: Holder) -> "JoinedHost | None":
        from wsaios.batches.hosts.joined import JoinedHost  # noqa: PLC0415  # most runs are alone

        self._host = first = JoinedHost(self._address())
        if (reason := await first.join(self._plan)) is None:
            return None
        if not reason:
            sharing = "runs of the same model share its limits: trials go first, then the earlier run"
            self._say(f"joined {holder.described()}; {sharing}", self._listener.note)
            return first
        self._wait_for(LedgerOwned(self._location.name, holder.described()), reason)
        for _ in range(_JOIN_AGAIN_TICKS):
            if not self._stopping and self._holder() == holder:
                await asyncio.sleep(TICK_S)
        return None

    def _address(self) -> str:
        """Return an address of the ledger that holds now, when a handler may have changed the working directory."""
        return ledger_from(self._plan.folder, self.url)

    def _holder(self) -> Holder | None:
        return None if self._location.path is None else holder_of(self._location.lock)

    def _wait_for(self, owned: LedgerOwned, reason: str) -> None:
        if self._stopping or not self._may_share:
            raise owned
        self._say(f"waiting for {owned.owner} to end, because " + reason, self._plan.warn)

    def _say(self, text: str, show: Callable[[str], None]) -> None:
        if text != self._said:
            self._said = text
            show(text)

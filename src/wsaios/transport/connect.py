"""Selection of the client transport and of the scheduler's server for a ledger URL."""

from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING, Protocol, cast

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.task import Batch
from wsaios.ledger.location import is_service, locate
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.scheduler.api.requests import A, BatchOpen, Ranges, Request
from wsaios.transport.owner_upload import OwnerBatchUpload
from wsaios.transport.unix.client import SocketClient
from wsaios.transport.unix.server import NullServer, SocketServer

if TYPE_CHECKING:
    from wsaios.transport.http.client import HttpClient
    from wsaios.transport.postgres.client import PostgresClient


class OpenUpload(Protocol):
    """A batch upload in progress."""

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows, and wait until there is room for the next."""

    async def seal(self) -> Batch:
        """Complete the upload and return the accepted batch."""

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""


class Transport(Protocol):
    """A client's connection to one ledger; `session` identifies the client to the owner."""

    session: str

    async def ask(self, request: Request[A], *, no_deadline: bool = False) -> A:
        """Send a request and return its answer; with `no_deadline`, wait for an owner without a time limit."""

    def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once."""

    async def unowned_ledger(self) -> str | None:
        """Return the ledger's absolute path or its address if no scheduler runs or is about to take over, else None.

        Call it just after a submission. It raises nothing, because that submission has succeeded.
        """

    async def flush(self) -> None:
        """Wait until everything that the owner has received is committed; return at once if there is no owner."""

    async def close(self) -> None:
        """Close the connection."""


class Server(Protocol):
    """The scheduler's side of a transport."""

    async def open(self) -> None:
        """Start accepting clients."""

    def stop_accepting(self) -> None:
        """Stop accepting clients. Call it while the scheduler still owns the ledger."""

    async def close(self) -> None:
        """Close every connection. Call it after the scheduler has stopped."""


def transport_for(url: str, retry_s: float, api_key: str | None = None) -> Transport:
    """Return the client transport for a ledger: a Unix socket for SQLite, the intake for PostgreSQL, or HTTP.

    Raises:
        InvalidInput: the ledger cannot be reached from another process.
        MissingExtra: the database driver is not installed.
    """
    if is_service(url):
        from wsaios.transport.http.client import HttpClient  # noqa: PLC0415  # aiohttp is slow to import

        return HttpClient(url, retry_s, api_key)
    if not locate(url).remote:
        return SocketClient(url, retry_s)
    try:
        # Imported late: the driver is optional and takes 0.1 s to import.
        from wsaios.transport.postgres.client import PostgresClient  # noqa: PLC0415  # see above
    except ModuleNotFoundError as error:
        raise MissingExtra("asyncpg, the driver of PostgreSQL,", "postgres") from error
    return PostgresClient(url, retry_s)


async def open_upload(transport: Transport, request: BatchOpen) -> OpenUpload:
    """Start the upload of a batch.

    Raises:
        InvalidInput: an option is not allowed for a batch.
    """
    if not isinstance(transport, SocketClient):
        return await cast("PostgresClient | HttpClient", transport).upload(request)
    upload = OwnerBatchUpload(transport, request)
    await upload.start()
    return upload


def server_for(url: str, wiring: Wiring, of_run: Callable[..., Dispatcher] | None = None) -> Server:
    """Return the server for a scheduler; a `NullServer` if it serves no clients or its ledger is in memory.

    The scheduler of a command gives `of_run`, which creates the dispatchers that decide what its clients may do.
    """
    location = locate(url)
    dispatcher = of_run or Dispatcher
    if of_run is None and not wiring.settings.serves:
        return NullServer()
    if location.remote:
        # Imported late because the driver is optional. The ledger has already loaded it, so this cannot fail.
        from wsaios.transport.postgres.server import IntakeServer  # noqa: PLC0415  # see above

        return IntakeServer(url, wiring, dispatcher, admits=wiring.settings.serves)
    if location.path is None:
        return NullServer()
    return SocketServer(location.path, wiring.service, wiring.log, dispatcher=dispatcher)


Going = OpenUpload
"""Alias of `OpenUpload`; the public signatures of release 0.1.0 show this name."""

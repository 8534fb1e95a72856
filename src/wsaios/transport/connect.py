"""Which line leads from a client to its ledger, and which door a scheduler opens to clients."""

from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING, Protocol, cast

from wsaios.api.requests import A, BatchOpen, Ranges, Request
from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.task import Batch
from wsaios.ledger.location import locate
from wsaios.transport.unix.batch_upload import SocketBatchUpload
from wsaios.transport.unix.client import SocketClient
from wsaios.transport.unix.server import NullServer, SocketServer

if TYPE_CHECKING:
    from wsaios.transport.postgres.client import PostgresClient


class OpenUpload(Protocol):
    """A batch that is open for rows."""

    async def add(self, rows: list[bytes]) -> None:
        """Return when there is room for the next chunk."""

    async def seal(self) -> Batch:
        """There are no more rows: the batch as it was accepted."""

    async def abort(self) -> None:
        """Take it back; safe to call whatever happened."""


class Transport(Protocol):
    """A client's connection to one ledger; `session` identifies the client to the owner."""

    session: str

    async def ask(self, ask: Request[A], *, patient: bool = False) -> A:
        """Send a request and return its answer; with `patient`, wait for an owner without a time limit."""

    def follow(self, ranges: Ranges) -> AsyncGenerator[Ranges, None]:
        """Yield pages of (id, state) for the tasks in these ranges as they finish, each task once."""

    async def flush(self) -> None:
        """Wait until everything that the owner has received is committed; return at once if there is no owner."""

    async def close(self) -> None:
        """Close the connection."""


class Server(Protocol):
    """What a scheduler does with its door."""

    async def open(self) -> None:
        """Let clients in."""

    def shut(self) -> None:
        """Let nobody in; the ledger must still be owned."""

    async def close(self) -> None:
        """End every connection; the scheduler has stopped."""


def line_of(url: str, retry_s: float) -> Transport:
    """The line to the ledger at an address; that of a ledger on a server has the same verbs.

    Raises:
        InvalidInput: no other process can reach it.
        MissingExtra: the driver of its database is not installed.
    """
    if not locate(url).remote:
        return SocketClient(url, retry_s)
    try:
        # The driver is an extra, and takes 0.1 s to import.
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
        return await cast("PostgresClient", transport).upload(request)
    upload = SocketBatchUpload(transport, request)
    await upload.start()
    return upload


def door_of(url: str, parts: Wiring) -> Server:
    """The door of a scheduler; one that works for its own process alone, or in memory, has none."""
    place = locate(url)
    if not parts.settings.serves:
        return NullServer()
    if place.remote:
        # As in `line_of`; the ledger has imported it already.
        from wsaios.transport.postgres.server import IntakeServer  # noqa: PLC0415  # see above

        return IntakeServer(url, parts)
    return NullServer() if place.path is None else SocketServer(place.path, parts.service, parts.log)


Going = OpenUpload
"""Alias of `OpenUpload`; the public signatures of release 0.1.0 show this name."""

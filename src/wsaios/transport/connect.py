"""Which line leads from a client to its ledger, and which door a scheduler opens to clients."""

from typing import Any, Protocol, cast

from wsaios.api.requests import BatchOpen
from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.task import Batch
from wsaios.ledger.location import locate
from wsaios.transport.unix.batch_upload import SocketBatchUpload
from wsaios.transport.unix.client import SocketClient
from wsaios.transport.unix.server import NullServer, SocketServer


class OpenUpload(Protocol):
    """A batch that is open for rows."""

    async def add(self, rows: list[bytes]) -> None:
        """Return when there is room for the next chunk."""

    async def seal(self) -> Batch:
        """There are no more rows: the batch as it was accepted."""

    async def abort(self) -> None:
        """Take it back; safe to call whatever happened."""


class Server(Protocol):
    """What a scheduler does with its door."""

    async def open(self) -> None:
        """Let clients in."""

    def shut(self) -> None:
        """Let nobody in; the ledger must still be owned."""

    async def close(self) -> None:
        """End every connection; the scheduler has stopped."""


def line_of(url: str, retry_s: float) -> SocketClient:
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
    mail: Any = PostgresClient(url, retry_s)
    found: SocketClient = mail
    return found


async def going(line: SocketClient, opening: BatchOpen) -> OpenUpload:
    """A batch on that line.

    Raises:
        InvalidInput: the batch cannot have one of its options.
    """
    begin = getattr(line, "outgoing", None)
    if begin is not None:
        return cast("OpenUpload", await begin(opening))
    outgoing = SocketBatchUpload(line, opening)
    await outgoing.start()
    return outgoing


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

"""Selection of the scheduler's side of the transport for a ledger URL."""

from collections.abc import Callable
from typing import Protocol

from wsaios.bootstrap.wiring import Wiring
from wsaios.ledger.location import locate
from wsaios.scheduler.api.dispatcher import Dispatcher
from wsaios.transport.unix.server import NullServer, SocketServer


class Server(Protocol):
    """The scheduler's side of a transport."""

    async def open(self) -> None:
        """Start accepting clients."""

    def stop_accepting(self) -> None:
        """Stop accepting clients. Call it while the scheduler still owns the ledger."""

    async def close(self) -> None:
        """Close every connection. Call it after the scheduler has stopped."""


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

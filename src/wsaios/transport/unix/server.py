"""The door of a live scheduler: opened after it owns the ledger, shut before it lets go."""

import asyncio
from pathlib import Path
from typing import Final

from wsaios.api.compatibility import understood
from wsaios.api.dispatcher import Dispatcher
from wsaios.api.messages import PROTOCOL, Hello, Welcome
from wsaios.kernel.errors import LedgerUnavailable, WrongVersion
from wsaios.kernel.version import __version__
from wsaios.scheduler.runtime.log import Log
from wsaios.scheduler.service.service import Service
from wsaios.transport.unix.address import SocketAddress, identity
from wsaios.transport.unix.session import ClientSession, SessionHost, SessionLimits

_BACKLOG: Final = 512
_LAST_S: Final = 1.0


class NullServer:
    """The door of a scheduler that lets nobody in."""

    async def open(self) -> None:
        """Nothing."""

    def shut(self) -> None:
        """Nothing."""

    async def close(self) -> None:
        """Nothing."""


class SocketServer:
    """Serves `service` on a Unix socket of mode 0600 beside the ledger."""

    def __init__(self, ledger: Path, service: Service, log: Log, rules: SessionLimits | None = None) -> None:
        """`ledger` is the SQLite file that this process owns."""
        self._ledger = ledger
        self._address = SocketAddress(ledger)
        self._host = SessionHost(lambda: Dispatcher(service), self._admit, rules or SessionLimits(), log)
        self._server: asyncio.Server | None = None
        self._identity = ""

    async def open(self) -> None:
        """Let clients in.

        Raises:
            LedgerUnavailable: the socket cannot be made.
        """
        self._identity = identity(self._ledger)
        loop = asyncio.get_running_loop()
        bound = self._address.bind()
        try:
            self._server = await loop.create_unix_server(
                lambda: ClientSession(self._host), sock=bound, backlog=_BACKLOG
            )
        except BaseException:
            bound.close()
            self._address.leave()
            raise

    def shut(self) -> None:
        """Let nobody in and take no more calls; the ledger must still be owned. Safe to call twice."""
        self._address.leave()
        if self._server is not None:
            self._server.close()
            for session in list(self._host.sessions):
                session.hush()

    async def close(self) -> None:
        """Answer what was asked, and end every connection; call it when the service has stopped."""
        self.shut()
        self._server = None
        await asyncio.gather(*(session.leave("the scheduler stops", _LAST_S) for session in list(self._host.sessions)))

    def _admit(self, hello: Hello) -> Welcome:
        if not understood(hello.protocol, hello.version):
            raise WrongVersion(__version__, hello.version)
        if hello.ledger != self._identity:
            reason = "its scheduler works on another file that had this name before; restart that scheduler"
            raise LedgerUnavailable(str(self._ledger), reason)
        return Welcome(PROTOCOL, __version__)

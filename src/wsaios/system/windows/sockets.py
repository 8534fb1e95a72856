"""The way from a client to a ledger's leader: a TCP port on 127.0.0.1.

A notebook's event loop cannot use named pipes. Every user can reach the port, so the leader writes it with two secrets
into a file that only its own user can open. The client sends the first secret, and the leader answers with the second.
"""

import asyncio
import hmac
import os
import secrets
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, cast

import msgspec

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.system.windows import files, processes

_HOST: Final = "127.0.0.1"
_SECRET_BYTES: Final = 32
_SECRET_WAIT_S: Final = 10.0
_CLIENT_GONE: Final = (59, 64, 10057)
"""ERROR_UNEXP_NET_ERR, ERROR_NETNAME_DELETED, and WSAENOTCONN when asyncio asks for the client's address."""


class _Proactor(asyncio.IocpProactor):
    """Skips a client that left before it was accepted, for which asyncio would close the listening socket."""

    def accept(self, listener: socket.socket) -> asyncio.Future[Any]:
        return asyncio.ensure_future(self._next_client(listener))

    async def _next_client(self, listener: socket.socket) -> Any:
        while True:
            try:
                return await super().accept(listener)
            except OSError as error:
                is_gone = isinstance(error, ConnectionError) or error.winerror in _CLIENT_GONE
                if not is_gone or listener.fileno() == -1:
                    raise


def _new_loop() -> asyncio.AbstractEventLoop:
    return asyncio.ProactorEventLoop(_Proactor())


LOOP_FACTORY: Final[Callable[[], asyncio.AbstractEventLoop] | None] = _new_loop
"""Jupyter makes the selector loop the default, which cannot start programs or have more than 512 sockets."""


class _Address(msgspec.Struct, frozen=True):
    port: int
    pid: int
    started: str
    client_secret: bytes
    owner_secret: bytes


class _Guard(asyncio.Protocol):
    """Hands a connection to the protocol from `admit` once the other end has sent the secret."""

    def __init__(self, secret: bytes, admit: Callable[[asyncio.Transport], asyncio.Protocol]) -> None:
        self._secret = secret
        self._admit = admit
        self._received = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        if len(self._received) < _SECRET_BYTES:
            return
        if not hmac.compare_digest(self._received[:_SECRET_BYTES], self._secret):
            self._transport.abort()
            return
        protocol = self._admit(self._transport)
        self._transport.set_protocol(protocol)
        protocol.data_received(self._received[_SECRET_BYTES:])


class _LeaderGuard(_Guard):
    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        asyncio.get_running_loop().call_later(_SECRET_WAIT_S, self._end_if_silent)

    def _end_if_silent(self) -> None:
        if len(self._received) < _SECRET_BYTES:
            self._transport.abort()


class _ClientGuard(_Guard):
    """The protocol may write at once, but it sends no request before it has read the leader's greeting."""

    def __init__(self, address: _Address, protocol: asyncio.Protocol) -> None:
        super().__init__(address.owner_secret, lambda _: protocol)
        self._address = address
        self._protocol = protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._transport.write(self._address.client_secret)
        self._protocol.connection_made(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._protocol.connection_lost(exc)


def listen_tcp(host: str, port: int, backlog: int) -> socket.socket:
    """Return a listening socket whose port no other program can take over."""
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as made:
        made.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
        made.bind((host, port))
        made.listen(backlog)
        return socket.socket(made.family, made.type, fileno=made.detach())


def socket_of(ledger: Path) -> Path:
    """Return the path to give to `connect`."""
    return ledger.with_name(f"{ledger.name}.port")


async def connect[P: asyncio.Protocol](path: Path, protocol: P) -> P:
    """Connect the protocol to the leader. Raises `PermissionError` for another user's, or `OSError` if none listens."""
    try:
        address = msgspec.json.decode(path.read_bytes(), type=_Address)  # noqa: ASYNC240  # a small local file
    except msgspec.DecodeError:
        raise ConnectionRefusedError from None
    # Windows takes two seconds to refuse a connection, and another program may have a dead leader's port by now.
    if processes.started(address.pid) not in {address.started, "running"}:
        raise ConnectionRefusedError
    await asyncio.get_running_loop().create_connection(lambda: _ClientGuard(address, protocol), _HOST, address.port)
    return protocol


class SocketAddress:
    """Creates and removes the file with a leader's port. Use it only while holding the ledger's lock."""

    def __init__(self, ledger: Path) -> None:
        self._ledger = ledger
        self._path = socket_of(ledger)
        self._created = False

    async def listen(self, session: Callable[[], asyncio.Protocol], backlog: int) -> asyncio.Server:
        """Start to accept this user's clients. Raises `LedgerUnavailable`."""
        client_secret = secrets.token_bytes(_SECRET_BYTES)
        owner_secret = secrets.token_bytes(_SECRET_BYTES)

        def admit(transport: asyncio.Transport) -> asyncio.Protocol:
            transport.write(owner_secret)
            protocol = session()
            protocol.connection_made(transport)
            return protocol

        bound = None
        pid = os.getpid()
        try:
            bound = listen_tcp(_HOST, 0, backlog)
            self._write(_Address(bound.getsockname()[1], pid, processes.started(pid), client_secret, owner_secret))
            return await asyncio.get_running_loop().create_server(
                lambda: _LeaderGuard(client_secret, admit), sock=bound, backlog=backlog
            )
        except BaseException as error:
            if bound is not None:
                bound.close()
            self.remove()
            if not isinstance(error, OSError):
                raise
            reason = f"cannot serve clients at {self._path}: {error.strerror}; Settings(serves=False) disables this"
            raise LedgerUnavailable(str(self._ledger), reason) from error

    def _write(self, address: _Address) -> None:
        files.remove(self._path)
        with os.fdopen(files.create_private(self._path), "wb") as file:
            self._created = True
            file.write(msgspec.json.encode(address))

    def remove(self) -> None:
        """Remove the file. Call it while still holding the lock; calling it twice is safe."""
        if self._created:
            self._created = False
            with suppress(OSError):
                files.remove(self._path)


def why_not_connected(error: OSError) -> str:
    """Say why a connection could not be made. Its `errno` is usually EINVAL, whatever the reason."""
    return "Connection refused" if isinstance(error, ConnectionRefusedError) else str(error.strerror)

"""Listen for gRPC calls with grpcio."""

import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from wsaios.bootstrap.certificates import Certificates
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.kernel.message import option
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.app import Server
from wsaios.server.http import Tls

try:
    import grpc

    from wsaios.server.rpc.calls import Backend
    from wsaios.server.rpc.service import RpcServer
except ModuleNotFoundError as error:
    raise MissingExtra(f"{error.name}, which " + option("grpc_port") + " needs,", "grpc") from error

_FINISH_S: Final = 10
"""How long a shutdown waits for the calls in progress."""


class GrpcListener:
    """Binds its port at once, so that a wrong address is reported before the scheduler starts.

    Raises:
        InvalidInput: the address cannot be bound, or a TLS file cannot be used.
    """

    def __init__(self, server: Server, host: str, port: int, tls: Tls | None) -> None:
        gateway = server.gateway
        backend = Backend(gateway.access, gateway.catalog, gateway.feed, gateway.waits.at_most, gateway.log)
        if (traces := view_of(server.scheduler).registry.traces) is not None:
            backend = backend._replace(traced=traces.serving_rpc)
        self._rpc = RpcServer(backend)
        shown = f"[{host}]" if ":" in host else host or "0.0.0.0"  # noqa: S104  # what an empty host means to sockets
        try:
            # grpcio does not say why it cannot bind, and succeeds if only one of a name's addresses is free.
            socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
            if tls is None:
                port = self._rpc.grpc.add_insecure_port(f"{shown}:{port}")
            else:
                port = self._rpc.grpc.add_secure_port(f"{shown}:{port}", _credentials(tls))
        except (OSError, RuntimeError) as error:
            reason = getattr(error, "strerror", None) or str(error)
            raise InvalidInput(option("grpc_port"), f"cannot listen on {shown}:{port}: {reason}") from error
        self.address = gateway.protocols.grpc = f"{'grpcs' if tls else 'grpc'}://{shown}:{port}"

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """Serve during the block; then refuse new calls, and finish those in progress."""
        await self._rpc.start()
        try:
            yield
        finally:
            await self._rpc.stop(_FINISH_S)

    def close(self) -> None:
        """Release the port of a server that never started, which grpcio does only when the server is collected."""
        self._rpc.grpc = None


def _credentials(tls: Tls) -> Any:
    """Return credentials that grpcio asks for the current certificates before each handshake."""
    certificates = Certificates(tls, lambda: _configuration(tls))
    in_use = certificates.current()

    def renewed() -> Any:
        nonlocal in_use
        previous = in_use
        in_use = certificates.current()
        return None if in_use is previous else in_use

    return grpc.dynamic_ssl_server_credentials(in_use, renewed, require_client_authentication=tls.client_ca is not None)


def _configuration(tls: Tls) -> Any:
    tls.load(_refuse_encrypted_key)  # checks the files, which grpcio takes as they are
    key = Path(tls.key or tls.cert).read_bytes()
    chain = Path(tls.cert).read_bytes()
    authority = None if tls.client_ca is None else Path(tls.client_ca).read_bytes()
    return grpc.ssl_server_certificate_configuration([(key, chain)], authority)


def _refuse_encrypted_key() -> str:
    raise OSError("gRPC cannot use an encrypted TLS key")

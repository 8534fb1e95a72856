"""Authenticate each call, and then limit its rate, before any message is decoded."""

from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from typing import Any, Final

import grpc

from wsaios.kernel.ports.log import Log
from wsaios.server.access.gate import Access
from wsaios.server.access.identity import Identity
from wsaios.server.rpc.statuses import abort

PUBLIC: Final = ("/grpc.health.", "/grpc.reflection.")
"""The methods that need no credential. Clients probe for newer versions of these, and must get UNIMPLEMENTED."""
IDENTITY: Final[ContextVar[Identity | None]] = ContextVar("identity")
"""None if the client certificate must decide, which grpcio shows only to the method's handler."""
Metadata = Mapping[str, str]


def bearer_of(metadata: Metadata) -> str | None:
    """Return the bearer credential of a call, if it has one."""
    scheme, _, credential = metadata.get("authorization", "").partition(" ")
    return credential.strip() if scheme.lower() == "bearer" else None


class _Check(grpc.aio.ServerInterceptor):  # type: ignore[misc]  # grpcio has no type information
    def __init__(self, access: Access, log: Log) -> None:
        self._access = access
        self._log = log

    @abstractmethod
    async def check(self, metadata: Metadata) -> None:
        """Raise an error to refuse the call."""

    async def intercept_service(self, continuation: Callable[[Any], Awaitable[Any]], details: Any) -> Any:
        try:
            if not details.method.startswith(PUBLIC):
                await self.check(dict(details.invocation_metadata))
        except Exception as error:  # noqa: BLE001  # every failure gets a status
            return self._refusal(error)
        return await continuation(details)

    def _refusal(self, error: Exception) -> Any:
        async def refuse(_requests: object, context: Any) -> None:
            await abort(context, error, self._log)

        # On the wire every call is a pair of streams, so this handler fits all methods.
        return grpc.stream_stream_rpc_method_handler(refuse)


class Authentication(_Check):
    """Refuses a call without a valid credential."""

    async def check(self, metadata: Metadata) -> None:
        """Set `IDENTITY` for the rest of the call."""
        bearer = bearer_of(metadata)
        IDENTITY.set(await self._access.authenticate(bearer) if bearer or self._access.identify is None else None)


class RateLimit(_Check):
    """Refuses a call over its credential's request limit. It must follow `Authentication`."""

    async def check(self, metadata: Metadata) -> None:  # noqa: ARG002  # the base class passes it
        """Count the call."""
        if (identity := IDENTITY.get()) is not None:
            await self._access.throttle(identity)

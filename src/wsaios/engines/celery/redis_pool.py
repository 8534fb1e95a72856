"""Connections to Redis that follow a failover, for this package and for Celery."""

import pkgutil
import ssl
from functools import cache
from typing import Any, Final

import redis
from redis import sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

from wsaios.config.addresses.broker_address import Address
from wsaios.engines.celery.broker import KEEP_ALIVE, TIMEOUT_S

_DEMOTED: Final = (redis.ReadOnlyError, redis.exceptions.MasterDownError)


def _connection_class(address: Address) -> type:
    """Return the class of the connections to an address."""
    if address.sentinels:
        return _reconnecting(
            sentinel.SentinelManagedSSLConnection if address.tls else sentinel.SentinelManagedConnection
        )
    if "path" in address.options:
        return _reconnecting(redis.UnixDomainSocketConnection)
    return _reconnecting(redis.SSLConnection if address.tls else redis.Connection)


def pool_of(address: Address, *, retries: int = 0) -> Any:
    """Return a pool of connections with time limits, without any I/O. Certificates are verified by default.

    Args:
        address: A server, or the Sentinels that know it.
        retries: How often to repeat a command on a new connection. A timeout is not retried.
    """
    options: dict[str, Any] = {"socket_timeout": TIMEOUT_S, "socket_connect_timeout": TIMEOUT_S, "protocol": 2}
    options |= {"socket_keepalive": True, "socket_keepalive_options": KEEP_ALIVE, **address.options}
    if "path" in options:
        del options["socket_keepalive"], options["socket_keepalive_options"]
    if address.tls:
        options.setdefault(
            "ssl_check_hostname", options.setdefault("ssl_cert_reqs", ssl.CERT_REQUIRED) != ssl.CERT_NONE
        )
    if "credential_provider" in options:
        options["credential_provider"] = pkgutil.resolve_name(options["credential_provider"])()
        options["username"] = options["password"] = None
    options["retry"] = Retry(NoBackoff(), retries, supported_errors=(redis.ConnectionError,))
    options["connection_class"] = _connection_class(address)
    if not address.sentinels:
        return redis.ConnectionPool(**options)
    asking = {name: value for name, value in options.items() if name.startswith(("socket_", "ssl_"))}
    asking |= {name: options.pop(f"sentinel_{name}", None) for name in ("username", "password")}
    # A Sentinel that does not answer is skipped, not retried.
    asking |= {"ssl": address.tls, "retry": Retry(NoBackoff(), 0)}
    manager = sentinel.Sentinel(address.sentinels, sentinel_kwargs=asking)  # type: ignore[no-untyped-call]
    return sentinel.SentinelConnectionPool(options.pop("master_name"), manager, **options)  # type: ignore[no-untyped-call]


@cache
def _reconnecting(base: Any) -> type:
    """Return a subclass that disconnects from a demoted primary, so that its next use finds the new one."""

    class Reconnecting(base):  # type: ignore[misc]
        def read_response(self, *arguments: Any, **options: Any) -> Any:
            try:
                return super().read_response(*arguments, **options)
            except redis.ResponseError as error:
                # A blocking read gets UNBLOCKED at the moment of the change.
                if not isinstance(error, _DEMOTED) and not str(error).startswith("UNBLOCKED"):
                    raise
                self.disconnect()
                raise redis.ConnectionError(f"the server is now a replica: {error}") from error

    return Reconnecting

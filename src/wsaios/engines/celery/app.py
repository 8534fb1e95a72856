"""Build a Celery application that depends only on the given addresses, and not on ``CELERY_*`` variables."""

import ssl
from typing import Any
from urllib.parse import urlsplit

import redis
from celery import Celery
from celery.backends.redis import RedisBackend
from celery.loaders.base import BaseLoader
from kombu.transport import redis as kombu_redis

from wsaios.config.broker_address import AMQP, Address, parse_address
from wsaios.engines.celery.broker import KEEP_ALIVE, TIMEOUT_S
from wsaios.engines.celery.redis_pool import connection_class, pool_of


def new_app(broker: str, backend: str | None = None, **redis_options: object) -> Any:
    """Return an application with time limits and verified certificates. `redis_options` go to kombu."""
    address = parse_address(broker)
    if address.scheme in AMQP:
        url, connecting = _amqp_connection(broker, address)
    else:
        # The transport takes everything from `address`.
        url = "redis://unused.invalid"
        connecting = {"transport": _redis_transport(address), "transport_options": {**redis_options, "max_retries": 0}}

    class App(Celery):  # type: ignore[misc]
        backend_cls = "disabled" if backend is None else _redis_backend(parse_address(backend))

        def connection_for_write(self, *_: object, **options: Any) -> Any:
            # Celery would prefer the environment's addresses to those in its settings.
            return self._connection(url, **{**options, **connecting})

        connection_for_read = connection_for_write

    return App("wsaios", loader=_Loader, set_as_current=False, fixups=[])


class _Loader(BaseLoader):  # type: ignore[misc]
    def read_configuration(self, *_: object) -> None:
        """Leave out the module in ``CELERY_CONFIG_MODULE``."""


def _amqp_connection(url: str, address: Address) -> tuple[str, dict[str, Any]]:
    """Return the address without its options, and the other arguments of kombu's connection."""
    parts, options = urlsplit(url), address.options
    # By default, Celery accepts a certificate for any host.
    tls = {"cert_reqs": ssl.CERT_REQUIRED, "server_hostname": parts.hostname}
    tls |= {name.removeprefix("ssl_"): value for name, value in options.items() if name.startswith("ssl_")}
    return parts._replace(query="").geturl(), {
        "ssl": tls if address.tls else False,
        "connect_timeout": options.get("connect_timeout", TIMEOUT_S),
        "login_method": options.get("login_method"),
        # Nothing would send AMQP heartbeats. TCP's keepalive probes detect a dead connection instead.
        "heartbeat": 0,
        # Without confirms, a publisher never learns that the broker refuses its messages.
        "transport_options": {"confirm_publish": True, "socket_settings": KEEP_ALIVE, "max_retries": 0},
    }


def _redis_transport(address: Address) -> type:
    base: Any = connection_class(address)

    class Channel(kombu_redis.Channel):
        connection_class = base
        socket_timeout = address.options.get("socket_timeout", TIMEOUT_S)

        def _get_pool(self, asynchronous: bool = False) -> Any:  # noqa: FBT001, FBT002  # kombu's signature
            self.keyprefix_fanout = self.keyprefix_fanout.format(db=address.options["db"])
            wanted = self._connparams(asynchronous=asynchronous)  # type: ignore[no-untyped-call]
            return pool_of(address, connection=wanted["connection_class"])

    return type("Transport", (kombu_redis.Transport,), {"Channel": Channel})


def _redis_backend(address: Address) -> type:
    class Backend(RedisBackend):  # type: ignore[misc]
        def _create_client(self, **_: object) -> Any:
            return redis.Redis.from_pool(pool_of(address, retries=1))

    return Backend

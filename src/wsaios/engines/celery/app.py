"""Build a Celery application that depends only on the given addresses, and not on ``CELERY_*`` variables."""

import ssl
from functools import cached_property
from typing import Any, Final
from urllib.parse import urlsplit

import redis
from celery import Celery
from celery.backends.redis import RedisBackend
from celery.loaders.base import BaseLoader
from kombu import Connection
from kombu.transport import redis as kombu_redis

from wsaios.config.addresses.broker_address import AMQP, Address, parse_address
from wsaios.engines.celery.broker import KEEP_ALIVE, TIMEOUT_S
from wsaios.engines.celery.redis_pool import pool_of

_UNANSWERED_S: Final = 3
"""A consumer reconnects once Redis is this late with a reply. After kombu's 25 s, its worker may count as lost."""


def lane_app(broker: str, connection: type = Connection) -> Any:
    """Return the application of a lane's scheduler or worker."""
    # Both ends repeat what was lost, so Redis need not keep unacknowledged messages.
    app = new_app(broker, connection=connection, ack_emulation=False, health_check_interval=_UNANSWERED_S)
    app.conf.update(
        task_serializer="msgpack",
        accept_content=["msgpack"],
        task_ignore_result=True,
        task_publish_retry=False,
        task_default_delivery_mode="transient",
    )
    return app


def new_app(broker: str, backend: str | None = None, *, connection: type = Connection, **redis_options: object) -> Any:
    """Return an application with time limits and verified certificates. `redis_options` go to kombu."""
    address = parse_address(broker)
    if address.scheme in AMQP:
        url, connecting = _amqp_connection(broker, address)
    else:
        url, connecting = _redis_connection(address, redis_options)

    class App(Celery):  # type: ignore[misc]
        backend_cls = "disabled" if backend is None else _redis_backend(parse_address(backend))

        def connection_for_write(self, *_: object, **__: object) -> Any:
            # Celery would prefer the environment's addresses to those in its settings.
            return connection(url, **connecting)

        connection_for_read = connection_for_write

    return App("wsaios", loader=_Loader, set_as_current=False, fixups=[])


class _Loader(BaseLoader):  # type: ignore[misc]
    def read_configuration(self, *_: object) -> None:
        """Leave out the module in ``CELERY_CONFIG_MODULE``."""


def _amqp_connection(url: str, address: Address) -> tuple[str, dict[str, Any]]:
    """Return the address without its options, and the other arguments of kombu's connection."""
    parts = urlsplit(url)
    options = address.options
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


def _redis_connection(address: Address, options: dict[str, object]) -> tuple[str, dict[str, Any]]:
    """Return the same for Redis. kombu takes only the database's number from this address."""
    pool = pool_of(address)

    class Configured(pool.connection_class):  # type: ignore[misc, name-defined]
        def __init__(self, **_: object) -> None:
            # kombu passes on only some of redis-py's options, and would not follow a failover.
            super().__init__(**pool.connection_kwargs)

    class Channel(kombu_redis.Channel):
        connection_class: Any = Configured
        # A message on which Celery has failed would stop every later consumer too.
        do_restore = False

    limits = {"max_retries": 0, "socket_timeout": pool.connection_kwargs["socket_timeout"]}
    limits["max_connections"] = pool.max_connections
    return f"redis://unused.invalid/{address.options['db']}", {
        "transport": type("Transport", (kombu_redis.Transport,), {"Channel": Channel}),
        "transport_options": options | limits,
    }


def _redis_backend(address: Address) -> type:
    class Backend(RedisBackend):  # type: ignore[misc]
        @cached_property
        def client(self) -> Any:
            return redis.Redis.from_pool(pool_of(address, retries=1))

    return Backend

"""A kombu connection that is replaced after an error."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from wsaios.engines.celery.broker import TIMEOUT_S


class BrokerConnection:
    """One thread's connection. It is opened when it is used, and discarded after any error."""

    def __init__(self, app: Any) -> None:
        self._app = app
        self._connection: Any = None

    @property
    def is_open(self) -> bool:
        """Whether the next use needs no new connection."""
        return self._connection is not None

    @contextmanager
    def use(self) -> Iterator[Any]:
        """Yield the kombu connection."""
        try:
            if self._connection is None:
                self._connection = self._app.connection_for_write()
                self._connection.ensure_connection(max_retries=0)
                if self._connection.transport.driver_type == "amqp":
                    # Most calls of py-amqp take no time limit.
                    self._connection.connection.sock.settimeout(TIMEOUT_S)
            yield self._connection
        except BaseException:
            self.discard()
            raise

    def discard(self) -> None:
        """Close the socket without waiting for the broker. Never raises."""
        connection = self._connection
        self._connection = None
        if connection is not None:
            with suppress(Exception):
                connection.collect()

    def close(self) -> None:
        """Disconnect. Never raises."""
        if self._connection is not None:
            with suppress(Exception), self.use() as connection:
                connection.release()
            self._connection = None

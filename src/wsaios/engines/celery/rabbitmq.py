"""A lane on RabbitMQ. Reports go through a fanout exchange, to each scheduler's queue and to a queue of recent ones.

- The queue ``wsaios.<lane>.<worker>`` holds the calls for one worker. It is deleted 60 s after the worker is gone.
- The fanout exchange and queue ``wsaios.<lane>.reports`` hold the heartbeats and outcomes of the last 20 s, from which
  a new leader learns of the workers. They are never deleted, but their messages expire.
- The queue ``wsaios.<lane>.reports.<id>`` holds the same for the current leader, and is deleted when it disconnects.
"""

import secrets
import threading
import time
from contextlib import suppress
from typing import Any, Final

from kombu import Exchange, Queue

from wsaios.engines.celery.broker import State, probe_interval_s, queue_of
from wsaios.engines.celery.connection import BrokerConnection
from wsaios.engines.remote.transport import Deliver

QUEUE_EXPIRES_S: Final = 60.0
"""RabbitMQ deletes a worker's queue once it has had no consumer for this long."""
_CLASSIC: Final = {"x-queue-type": "classic"}
_LONGEST_KEPT_MS: Final = 2**32 - 1
_RETRY_S: Final = 0.5
_CATCH_UP_S: Final = 10.0
"""How long a silent broker is waited for before the rest of the recent reports is skipped."""


class RabbitMq:
    """The `Broker` on RabbitMQ. Definitions are durable, since RabbitMQ deprecates others; messages are not."""

    def __init__(self, app: Any, lane: str, kept_s: float) -> None:
        self._lane = lane
        self._connection = BrokerConnection(app)
        self._probe_s = probe_interval_s(kept_s)
        self._exchange = Exchange(f"wsaios.{lane}.reports", "fanout")
        self._recent = Queue(self._exchange.name, self._exchange, queue_arguments=_CLASSIC)
        # On each message rather than on the queue, whose arguments could not follow a change of the settings.
        self._expiration = str(min(int(kept_s * 1000), _LONGEST_KEPT_MS))

    def queue(self, worker: str) -> Any:
        """Return the definition of a worker's queue."""
        name = queue_of(self._lane, worker)
        # A message on which Celery fails must not be delivered again. The scheduler repeats what was lost.
        return Queue(name, routing_key=name, expires=QUEUE_EXPIRES_S, queue_arguments=_CLASSIC, no_ack=True)

    def forget(self, worker: str) -> None:
        """Leave the queue to expire."""

    def report(self, worker: str, message: bytes) -> None:
        """Publish to the exchange."""
        declared = self._connection.is_open
        with self._connection.use() as connection:
            if not declared:
                # The answer to a first heartbeat may come before Celery has declared the queue.
                for queue in (self._recent, self.queue(worker)):
                    queue(connection.default_channel).declare()
            self._publish(connection, message)

    def follow(self, deliver: Deliver, closed: threading.Event, state: State) -> None:
        """Deliver the recent reports and then each new one, until `closed`."""
        while not closed.is_set():
            try:
                with self._connection.use() as connection:
                    self._read(connection, deliver, closed, state)
            except Exception as error:  # noqa: BLE001  # py-amqp raises many unrelated classes for a lost connection
                state(error)
                closed.wait(_RETRY_S)
        self.close()

    def close(self) -> None:
        """Disconnect."""
        self._connection.close()

    def _read(self, connection: Any, deliver: Deliver, closed: threading.Event, state: State) -> None:
        token = secrets.token_hex(8)
        caught_up = threading.Event()

        def receive(message: Any) -> None:
            probe = message.properties.get("correlation_id")
            if probe is None:
                deliver(message.body if isinstance(message.body, bytes) else b"")
            elif probe == token:
                caught_up.set()

        channel = connection.default_channel
        own = Queue(f"{self._exchange.name}.{token}", self._exchange, durable=False, exclusive=True)
        for queue in (self._recent, own):
            queue(channel).declare()
        self._publish(connection, b"", correlation_id=token)
        # Nothing is acknowledged, so closing the channel puts the recent reports back for the next scheduler.
        with connection.channel() as reading, suppress(TimeoutError):
            reading.basic_consume(self._recent.name, callback=receive)
            while not caught_up.is_set():
                connection.drain_events(timeout=_CATCH_UP_S)
        channel.basic_consume(own.name, callback=receive, no_ack=True)
        while not closed.is_set():
            # A broker that is short of memory or disk blocks only publishers. Its workers must not count as lost.
            self._publish(connection, b"", correlation_id=token)
            state(None)
            until_s = time.monotonic() + self._probe_s
            while (left_s := until_s - time.monotonic()) > 0:
                with suppress(TimeoutError):
                    connection.drain_events(timeout=left_s)

    def _publish(self, connection: Any, body: bytes, **properties: str) -> None:
        channel = connection.default_channel
        message = channel.prepare_message(body, properties={"expiration": self._expiration, **properties})
        channel.basic_publish(message, exchange=self._exchange.name)

"""What the Celery transport needs from Redis or RabbitMQ."""

import socket
import threading
from collections.abc import Callable
from typing import Any, Final, Protocol
from urllib.parse import urlsplit

from wsaios.config.addresses.broker_address import AMQP
from wsaios.engines.remote.transport import Deliver

TASK: Final = "wsaios.command"
TIMEOUT_S: Final = 5.0
State = Callable[[Exception | None], None]
"""Takes the error whenever a use of the broker has failed, and None whenever one has succeeded."""
_KEEP_ALIVE: Final = {"TCP_KEEPIDLE": 2, "TCP_KEEPINTVL": 2, "TCP_KEEPCNT": 4, "TCP_USER_TIMEOUT": 10_000}
KEEP_ALIVE: Final = {getattr(socket, name): value for name, value in _KEEP_ALIVE.items() if hasattr(socket, name)}
"""A `solo` worker that waits for a command sends nothing, so only TCP can notice that the broker's host is gone."""


class Broker(Protocol):
    """One thread's connection to the broker of a lane. It connects when it is used; its methods block, and raise."""

    def queue(self, worker: str) -> Any:
        """Return the definition of a worker's queue, without any I/O."""

    def forget(self, worker: str) -> None:
        """Release the queue of a worker that seems gone. If it is alive, later commands must still reach it."""

    def report(self, worker: str, message: bytes) -> None:
        """Publish a worker's message to all schedulers, and keep it for a few heartbeat intervals for later ones."""

    def follow(self, deliver: Deliver, closed: threading.Event, state: State) -> None:
        """Deliver the recent reports and then each new one, until `closed`. Calls `state` once it has caught up."""

    def close(self) -> None:
        """Disconnect. Never raises."""


def probe_interval_s(kept_s: float) -> float:
    """Return how often a scheduler checks the broker, so that it notices an outage before any worker seems lost."""
    return min(1.0, kept_s / 4)


def queue_of(lane: str, worker: str) -> str:
    """Return the name of a worker's queue."""
    return f"wsaios.{lane}.{worker}"


def is_amqp(url: str) -> bool:
    """Return whether the address is that of RabbitMQ."""
    return urlsplit(url).scheme in AMQP

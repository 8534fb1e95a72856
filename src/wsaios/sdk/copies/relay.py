"""Pass messages between a copy's worker process and the leader, which may be this process or another."""

import time

from wsaios.engines.local.tracker import Warn
from wsaios.engines.remote.multiplex import lane_of
from wsaios.engines.remote.transport import Deliver, SchedulerTransport, WorkerTransport
from wsaios.ledger.location import locate
from wsaios.transport.unix.worker_messages import SocketSchedulerTransport, SocketWorkerTransport


def _transports_of(url: str, warn: Warn) -> tuple[SchedulerTransport, WorkerTransport]:
    path = locate(url).path
    if path is not None:
        return SocketSchedulerTransport(path, warn), SocketWorkerTransport(path)
    # The driver is optional, and the ledger has already loaded it.
    from wsaios.transport.postgres import worker_messages  # noqa: PLC0415  # see above

    return worker_messages.TableSchedulerTransport(url, warn), worker_messages.TableWorkerTransport(url, warn)


class Relay:
    """The `SchedulerTransport` of this copy while it leads, and its worker's way to the leader at all times.

    Messages between the leader and its own worker do not go through the ledger's transport.

    Attributes:
        worker: The id of the attached worker; empty if there is none.
        commanded_s: For each lane of that worker, the monotonic time of the leader's last message, or else of the
            worker's first. It is empty while the worker imports the application.
    """

    def __init__(self, url: str, warn: Warn) -> None:
        self._to_workers, self._to_leader = _transports_of(url, warn)
        self.worker = ""
        self.commanded_s: dict[str, float] = {}
        self._to_own_worker: Deliver = lambda _: None
        self._to_own_scheduler: Deliver | None = None

    @property
    def connected(self) -> bool:
        """Whether messages from other copies can arrive."""
        return self._to_workers.connected

    async def open(self, deliver: Deliver) -> None:
        """Start to deliver all workers' messages to this process's scheduler."""
        self._to_own_scheduler = deliver
        await self._to_workers.open(deliver)

    def send(self, worker: str, message: bytes) -> None:
        """Send a message of this process's scheduler."""
        if worker == self.worker:
            self._command(message)
        else:
            self._to_workers.send(worker, message)

    def forget(self, worker: str) -> None:
        """Release what is kept for a worker that seems gone."""
        self._to_workers.forget(worker)

    async def close(self) -> None:
        """Stop leading."""
        self._to_own_scheduler = None
        await self._to_workers.close()

    async def attach(self, worker: str, deliver: Deliver) -> None:
        """Start to deliver the messages for this copy's worker."""
        self.worker = worker
        self.commanded_s = {}
        self._to_own_worker = deliver
        await self._to_leader.open(worker, self._command)

    def report(self, message: bytes) -> None:
        """Send a message of this copy's worker to the leader."""
        self.commanded_s.setdefault(lane_of(message), time.monotonic())
        (self._to_own_scheduler or self._to_leader.send)(message)

    async def detach(self) -> None:
        """Send the worker's last messages, and forget it."""
        self.worker = ""
        self._to_own_worker = lambda _: None
        await self._to_leader.close()
        self.commanded_s = {}

    def _command(self, message: bytes) -> None:
        self.commanded_s[lane_of(message)] = time.monotonic()
        self._to_own_worker(message)

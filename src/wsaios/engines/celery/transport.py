"""The two ends of the Celery transport. Each worker has its own queue, and one Celery task carries many calls."""

import asyncio
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from queue import SimpleQueue
from typing import Any, Final

from wsaios.config.addresses.brokers import address_of
from wsaios.config.convert import key_path
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.celery.app import lane_app
from wsaios.engines.celery.broker import TASK, TIMEOUT_S, Broker, is_amqp
from wsaios.engines.celery.connection import BrokerConnection
from wsaios.engines.celery.consumer import CeleryWorker
from wsaios.engines.celery.pieces import joining, split
from wsaios.engines.celery.rabbitmq import RabbitMq
from wsaios.engines.celery.redis_stream import RedisStream
from wsaios.engines.local.tracker import Warn
from wsaios.engines.remote.transport import Deliver

_SHORTEST_SILENCE_S: Final = 0.4
"""A shorter silence of the broker is normal: Redis checks the timeouts of blocking reads only every 100 ms."""
_RECONNECT_S: Final = 2 * TIMEOUT_S
"""How long after an outage workers may still be waiting for their old connections to time out."""

_CLOSE_S: Final = 2.0


class _End:
    """Logs the start and the end of each outage of the broker."""

    def __init__(self, lane: str, config: RemoteLane, warn: Warn) -> None:
        self._lane = lane
        self._config = config
        self._url = address_of(f"{key_path('lanes', lane)}.broker", config.broker, config.broker_env)
        self._warn = warn
        self._failing = False
        self._used_s = self._recovered_s = 0.0
        self._kept_s = config.heartbeat_s * (config.missed_heartbeats + 1)

    def _state(self, error: Exception | None) -> None:
        if error is not None and not self._failing:
            self._warn("cannot reach the broker; retrying", lane=self._lane, reason=str(error) or repr(error))
        elif error is None and self._failing:
            self._warn("the broker is reachable again", lane=self._lane)
            self._recovered_s = time.monotonic() + _RECONNECT_S
        self._failing = error is not None
        self._used_s = time.monotonic()

    def connect(self) -> Broker:
        """Return a new connection to the broker."""
        if is_amqp(self._url):
            return RabbitMq(lane_app(self._url), self._lane, self._kept_s)
        return RedisStream(self._url, self._lane, self._kept_s)


class _Sender:
    """A thread that makes blocking calls to a broker in order, off the event loop.

    A call that fails is dropped, with all that wait behind it.
    """

    def __init__(self, failed: Callable[[Exception], None]) -> None:
        self._failed = failed
        self._last: Callable[[], None] = lambda: None
        self._calls: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self.put = self._calls.put
        self._thread = threading.Thread(target=self._run, name="wsaios-sender", daemon=True)
        self._thread.start()

    async def close(self, last: Callable[[], None]) -> None:
        """Wait briefly for the queued calls. The thread then calls `last`, even if one of them has failed."""
        self._last = last
        self.put(None)
        await asyncio.to_thread(self._thread.join, _CLOSE_S)

    def _run(self) -> None:
        self._call_all()
        self._last()

    def _call_all(self) -> None:
        while (call := self._calls.get()) is not None:
            try:
                call()
            except Exception as error:  # noqa: BLE001  # whatever must arrive is sent again
                self._failed(error)
                # Otherwise calls that each time out would pile up during an outage.
                while not self._calls.empty():
                    if self._calls.get() is None:
                        return


class CelerySchedulerTransport(_End):
    """The `SchedulerTransport` over Celery."""

    @property
    def connected(self) -> bool:
        """Whether the broker has answered recently, and workers have had time to reconnect since its last outage."""
        now_s = time.monotonic()
        # A broker that hangs raises no error until a timeout, which may be longer than workers may be silent.
        recent = now_s - self._used_s < min(TIMEOUT_S, max(_SHORTEST_SILENCE_S, self._kept_s / 2))
        return recent and not self._failing and now_s >= self._recovered_s

    async def open(self, deliver: Deliver) -> None:
        """Start to follow the reports, and wait until the recent ones are delivered or the broker has failed."""
        self._app = lane_app(self._url)
        self._broker = self.connect()
        self._connection = BrokerConnection(self._app)
        self._commands: deque[tuple[Any, bytes]] = deque()
        self._sender = _Sender(self._state)
        self._closed = threading.Event()
        closed = self._closed
        caught_up = threading.Event()

        def state(error: Exception | None) -> None:
            if not closed.is_set():
                self._state(error)
            caught_up.set()

        def receive(message: bytes) -> None:
            if not closed.is_set():
                deliver(message)

        follow = partial(self.connect().follow, joining(receive), closed, state)
        threading.Thread(target=follow, name="wsaios-reports", daemon=True).start()
        await asyncio.to_thread(caught_up.wait, self._config.adopt_s)

    def send(self, worker: str, message: bytes) -> None:
        """Publish a task to the worker's queue."""
        self._commands.extend((self._broker.queue(worker), piece) for piece in split(message))
        self._sender.put(partial(_publish, self._app, self._connection, self._commands))

    def forget(self, worker: str) -> None:
        """Release the worker's queue."""
        self._sender.put(partial(self._broker.forget, worker))

    async def close(self) -> None:
        """Send what is queued, and disconnect."""
        self._closed.set()
        await self._sender.close(partial(_disconnect, self._connection, self._broker))
        self._app.close()


class CeleryWorkerTransport(_End):
    """The `WorkerTransport` over Celery: a ``solo`` Celery worker in a thread, whose one task hands over messages."""

    def __init__(self, lane: str, config: RemoteLane, warn: Warn) -> None:
        super().__init__(lane, config, warn)
        self.on_failure: Callable[[str], None] = lambda _: None

    async def open(self, worker: str, deliver: Deliver) -> None:
        """Start the Celery worker."""
        self._broker = self.connect()
        self._worker = worker
        self._sender = _Sender(self._state)
        self._closed = threading.Event()
        consumer = CeleryWorker(worker, self._url, self._broker.queue(worker), joining(deliver), self._closed)
        loop = asyncio.get_running_loop()

        def failed(reason: str) -> None:
            loop.call_soon_threadsafe(self.on_failure, reason)

        threading.Thread(target=consumer.run, args=(failed,), name="wsaios-celery", daemon=True).start()

    def send(self, message: bytes) -> None:
        """Publish a message to the lane's schedulers."""
        for piece in split(message):
            self._sender.put(partial(self._report, piece))

    async def close(self) -> None:
        """Send what is queued, and stop the Celery worker at its next poll."""
        self._closed.set()
        self._sender.put(partial(self._broker.forget, self._worker))
        await self._sender.close(self._broker.close)

    def _report(self, message: bytes) -> None:
        self._broker.report(self._worker, message)
        self._state(None)


def _publish(app: Any, broker_connection: BrokerConnection, commands: deque[tuple[Any, bytes]]) -> None:
    """Publish a task for each pair of a queue and a message that is waiting. Redis takes them in one round trip."""
    waiting = [commands.popleft() for _ in range(len(commands))]
    if not waiting:
        return
    with broker_connection.use() as connection:
        producer = connection.Producer(auto_declare=False)
        with producer.batch():
            for queue, message in waiting:
                # The worker declares its queue. `argsrepr` keeps the calls' arguments out of Celery's log.
                app.send_task(TASK, (message,), queue=queue, declare=[], argsrepr="(...)", producer=producer)


def _disconnect(broker_connection: BrokerConnection, broker: Broker) -> None:
    broker_connection.close()
    broker.close()

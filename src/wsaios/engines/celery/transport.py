"""The two ends of the Celery transport. Each worker has its own queue, and one Celery task carries many calls."""

import asyncio
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from celery.bootsteps import CLOSE
from celery.concurrency.solo import TaskPool
from celery.worker.consumer import Consumer

from wsaios.config.brokers import address_of
from wsaios.config.convert import key_path
from wsaios.config.lanes import RemoteLane
from wsaios.engines.celery.app import new_app
from wsaios.engines.celery.broker import TIMEOUT_S, Broker, is_amqp, message_in
from wsaios.engines.celery.pieces import joining, split
from wsaios.engines.celery.rabbitmq import RabbitMq
from wsaios.engines.celery.redis_stream import RedisStream
from wsaios.engines.celery.sender import Sender
from wsaios.engines.local.tracker import Warn
from wsaios.engines.remote.transport import Deliver

_RETRY_S: Final = 0.5
_MAX_RESTARTS: Final = 20
"""A consumer that ends this often in a row, each time within `_HEALTHY_S` and before any command, is dead."""
_HEALTHY_S: Final = 30.0
_UNANSWERED_S: Final = 3
"""A consumer reconnects once Redis is this late with a reply. After kombu's 25 s, its worker may count as lost."""
_SHORTEST_SILENCE_S: Final = 0.4
"""A shorter silence of the broker is normal: Redis checks the timeouts of blocking reads only every 100 ms."""
_RECONNECT_S: Final = 2 * TIMEOUT_S
"""How long after an outage workers may still be waiting for their old connections to time out."""


class _Pool(TaskPool):  # type: ignore[misc]
    """The ``solo`` pool, which runs nothing here."""

    # Celery would otherwise forbid every handler in this process to wait for a task of another Celery application.
    task_join_will_block = False


def _app(url: str) -> Any:
    # Both ends repeat what was lost, so Redis need not keep unacknowledged messages.
    app = new_app(url, ack_emulation=False, health_check_interval=_UNANSWERED_S)
    app.conf.update(
        task_serializer="msgpack",
        accept_content=["msgpack"],
        task_ignore_result=True,
        worker_enable_remote_control=False,
        worker_prefetch_multiplier=0,
        broker_connection_retry_on_startup=True,
        broker_channel_error_retry=True,
    )
    return app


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
        self._failing, self._used_s = error is not None, time.monotonic()

    def _connect(self, app: Any) -> Broker:
        if is_amqp(self._url):
            return RabbitMq(app, self._lane, self._kept_s)
        return RedisStream(self._url, self._lane, self._kept_s)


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
        self._app = _app(self._url)
        self._broker = self._connect(self._app)
        self._commands: deque[tuple[str, bytes]] = deque()
        self._sender, self._closed = Sender(self._state), threading.Event()
        closed, caught_up = self._closed, threading.Event()

        def state(error: Exception | None) -> None:
            if not closed.is_set():
                self._state(error)
            caught_up.set()

        def receive(message: bytes) -> None:
            if not closed.is_set():
                deliver(message)

        follow = partial(self._connect(self._app).follow, joining(receive), closed, state)
        threading.Thread(target=follow, name="wsaios-reports", daemon=True).start()
        await asyncio.to_thread(caught_up.wait, self._config.adopt_s)

    def send(self, worker: str, message: bytes) -> None:
        """Publish a task to the worker's queue."""
        self._commands.extend((worker, piece) for piece in split(message))
        self._sender.put(partial(_publish, self._broker, self._commands))

    def forget(self, worker: str) -> None:
        """Release the worker's queue."""
        self._sender.put(partial(self._broker.forget, worker))

    async def close(self) -> None:
        """Send what is queued, and disconnect."""
        self._closed.set()
        await self._sender.close(self._broker.close)
        self._app.close()


class CeleryWorkerTransport(_End):
    """The `WorkerTransport` over Celery: a ``solo`` Celery worker in a thread, whose consumer hands over messages."""

    def __init__(self, lane: str, config: RemoteLane, warn: Warn) -> None:
        super().__init__(lane, config, warn)
        self.on_failure: Callable[[str], None] = lambda _: None
        self._restarts = 0

    def connect(self) -> Broker:
        """Return a new connection to the broker."""
        return self._connect(_app(self._url))

    async def open(self, worker: str, deliver: Deliver) -> None:
        """Start the Celery worker."""
        app, receive = _app(self._url), joining(deliver)
        self._worker, self._broker = worker, self._connect(app)
        queue = self._broker.queue(worker)
        app.conf.update(task_queues=[queue], task_default_queue=queue.name, task_default_exchange=queue.exchange.name)
        self._sender, self._closed = Sender(self._state), threading.Event()
        self._controller: Any = None

        def command(message: bytes) -> None:
            self._restarts = 0
            receive(message)

        consumer = _consumer(command, partial(deliver, b""), self._closed)
        loop = asyncio.get_running_loop()

        def consume() -> None:
            reason = f"it stopped {_MAX_RESTARTS} times in a row; see Celery's messages above"
            try:
                self._consume(app, consumer, deliver)
            except BaseException as error:  # noqa: BLE001  # the worker logs it and exits
                reason = f"{type(error).__name__}: {error}"
            if not self._closed.is_set():
                loop.call_soon_threadsafe(self.on_failure, reason)

        threading.Thread(target=consume, name="wsaios-celery", daemon=True).start()

    def send(self, message: bytes) -> None:
        """Publish a message to the lane's schedulers."""
        for piece in split(message):
            self._sender.put(partial(self._report, piece))

    async def close(self) -> None:
        """Send what is queued, and stop the Celery worker at its next poll."""
        self._closed.set()
        if self._controller is not None:
            self._controller.consumer.blueprint.state = CLOSE
        self._sender.put(partial(self._broker.forget, self._worker))
        await self._sender.close(self._broker.close)

    def _report(self, message: bytes) -> None:
        self._broker.report(self._worker, message)
        self._state(None)

    def _consume(self, app: Any, consumer: type, deliver: Deliver) -> None:
        # Celery looks for the task in the current app, which is one for each thread.
        app.set_current()
        while not self._closed.is_set() and self._restarts < _MAX_RESTARTS:
            began_s = time.monotonic()
            self._controller = app.WorkController(
                hostname=self._worker,
                pool_cls=_Pool,
                concurrency=1,
                consumer_cls=consumer,
                use_eventloop=False,
                without_gossip=True,
                without_mingle=True,
                without_heartbeat=True,
            )
            with suppress(SystemExit):
                self._controller.start()
            # Celery leaves its connection open, and RabbitMQ keeps a queue for as long as it has a consumer.
            with suppress(Exception):
                self._controller.consumer.connection.collect()
            self._restarts = self._restarts + 1 if time.monotonic() - began_s < _HEALTHY_S else 0
            # Celery stops when an entry of its queue is not a message at all.
            if not self._closed.wait(_RETRY_S):
                deliver(b"")


def _publish(broker: Broker, commands: deque[tuple[str, bytes]]) -> None:
    """Publish together all commands that have been queued so far."""
    if commands:
        broker.command([commands.popleft() for _ in range(len(commands))])


def _hand_over(command: Deliver, malformed: Callable[[], None], message: Any) -> None:
    """Deliver what a Celery message carries. Running it as a task, with Celery's tracer, would cost far more CPU."""
    message.ack()
    if (carried := message_in(message.body, message.headers)) is None:
        malformed()
    else:
        command(carried)


def _consumer(command: Deliver, malformed: Callable[[], None], closed: threading.Event) -> type:
    """Return a Celery consumer that hands over commands, counts malformed messages, and reconnects every second."""

    def check_closed() -> None:
        if closed.is_set():
            raise SystemExit

    class CommandConsumer(Consumer):  # type: ignore[misc]
        def create_task_handler(self, *_: object) -> Callable[[Any], None]:
            return partial(_hand_over, command, malformed)

        def ensure_connected(self, conn: Any) -> Any:
            return conn.ensure_connection(interval_start=1, interval_step=0, interval_max=1, callback=check_closed)

        def perform_pending_operations(self) -> None:
            super().perform_pending_operations()
            # `close` may have come before this consumer started.
            if closed.is_set():
                self.blueprint.state = CLOSE

        def on_connection_error_after_connected(self, _: Exception) -> None:
            # The sender logs the outage in one line.
            with suppress(Exception):
                self.connection.collect()

        on_connection_error_before_connected = on_connection_error_after_connected

        def on_decode_error(self, message: Any, _: Exception) -> None:
            malformed()
            if not message.acknowledged:
                message.ack()

    return CommandConsumer

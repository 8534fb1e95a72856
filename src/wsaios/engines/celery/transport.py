"""The two ends of the Celery transport. Each worker has its own queue, and one Celery task carries many calls."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from celery import Celery
from celery.bootsteps import CLOSE
from celery.worker.consumer import Consumer

from wsaios.config.lanes import RemoteLane
from wsaios.engines.celery.sender import Sender
from wsaios.engines.celery.stream import TIMEOUT_S, Stream
from wsaios.engines.local.tracker import Warn
from wsaios.engines.remote.transport import Deliver

TASK: Final = "wsaios.command"
_RETRY_S: Final = 0.5


def queue_of(lane: str, worker: str) -> str:
    """Return the name of a worker's queue."""
    return f"wsaios.{lane}.{worker}"


def _app(config: RemoteLane) -> Any:
    app = Celery("wsaios", set_as_current=False, fixups=[])
    app.conf.update(
        # These take precedence over CELERY_BROKER_URL, which may be set for another application.
        broker_read_url=config.broker,
        broker_write_url=config.broker,
        task_serializer="msgpack",
        accept_content=["msgpack"],
        task_ignore_result=True,
        task_publish_retry_policy={"max_retries": 1, "interval_start": 0},
        worker_enable_remote_control=False,
        worker_prefetch_multiplier=0,
        broker_connection_retry_on_startup=True,
        # Both ends repeat what was lost, so the broker need not keep unacknowledged messages.
        broker_transport_options={
            "ack_emulation": False,
            "socket_timeout": TIMEOUT_S,
            "socket_connect_timeout": TIMEOUT_S,
            "max_retries": 0,
        },
    )
    return app


class _End:
    """Logs the start and the end of each outage of the broker."""

    def __init__(self, lane: str, config: RemoteLane, warn: Warn) -> None:
        self._lane = lane
        self._config = config
        self._warn = warn
        self._failing = False

    def _state(self, error: Exception | None) -> None:
        if error is not None and not self._failing:
            self._warn("cannot reach the broker; retrying", lane=self._lane, reason=str(error))
        elif error is None and self._failing:
            self._warn("the broker is reachable again", lane=self._lane)
        self._failing = error is not None

    def _delete_queue(self, stream: Stream, worker: str) -> None:
        queue = queue_of(self._lane, worker)
        stream.client.delete(queue, f"_kombu.binding.{queue}")


class CelerySchedulerTransport(_End):
    """The `SchedulerTransport` over Celery."""

    @property
    def connected(self) -> bool:
        """Whether the last use of the broker succeeded."""
        return not self._failing

    async def open(self, deliver: Deliver) -> None:
        """Start to follow the stream, and wait until its recent messages are delivered or the broker has failed."""
        self._app, self._stream = _app(self._config), Stream(self._lane, self._config)
        self._sender, self._closed = Sender(self._state), threading.Event()
        closed, caught_up = self._closed, threading.Event()

        def state(error: Exception | None) -> None:
            if not closed.is_set():
                self._state(error)
            caught_up.set()

        def receive(message: bytes) -> None:
            if not closed.is_set():
                deliver(message)

        follow = partial(Stream(self._lane, self._config).follow, receive, closed, state)
        threading.Thread(target=follow, name="wsaios-reports", daemon=True).start()
        await asyncio.to_thread(caught_up.wait, self._config.adopt_s)

    def send(self, worker: str, message: bytes) -> None:
        """Publish a task to the worker's queue."""
        queue = queue_of(self._lane, worker)
        self._sender.put(partial(self._app.send_task, TASK, (message,), queue=queue, argsrepr="", ignore_result=True))

    def forget(self, worker: str) -> None:
        """Delete the worker's queue. Redis creates it again for the next message."""
        self._sender.put(partial(self._delete_queue, self._stream, worker))

    async def close(self) -> None:
        """Send what is queued, and disconnect."""
        self._closed.set()
        await self._sender.close()
        self._stream.close()
        self._app.close()


class CeleryWorkerTransport(_End):
    """The `WorkerTransport` over Celery: a ``solo`` Celery worker in a thread, whose one task hands over messages."""

    async def open(self, worker: str, deliver: Deliver) -> None:
        """Start the Celery worker."""
        self._worker, self._stream = worker, Stream(self._lane, self._config)
        self._sender, self._closed = Sender(self._state), threading.Event()
        self._controller: Any = None
        app = _app(self._config)

        def command(*arguments: object, **_: object) -> None:
            deliver(arguments[0] if arguments and isinstance(arguments[0], bytes) else b"")

        app.task(command, name=TASK, shared=False, typing=False)
        consumer = _consumer(partial(deliver, b""), self._closed)
        threading.Thread(target=self._consume, args=(app, consumer, deliver), name="wsaios-celery", daemon=True).start()

    def send(self, message: bytes) -> None:
        """Append a message to the lane's stream."""
        self._sender.put(partial(self._add, message))

    async def close(self) -> None:
        """Send what is queued, and stop the Celery worker at its next poll."""
        self._closed.set()
        if self._controller is not None:
            self._controller.consumer.blueprint.state = CLOSE
        self._sender.put(partial(self._delete_queue, self._stream, self._worker))
        await self._sender.close()
        self._stream.close()

    def _add(self, message: bytes) -> None:
        self._stream.add(message)
        self._state(None)

    def _consume(self, app: Any, consumer: type, deliver: Deliver) -> None:
        # Celery looks for the task in the current app, which is one for each thread.
        app.set_current()
        while not self._closed.is_set():
            self._controller = app.WorkController(
                hostname=self._worker,
                queues=[queue_of(self._lane, self._worker)],
                pool_cls="solo",
                concurrency=1,
                consumer_cls=consumer,
                use_eventloop=False,
                without_gossip=True,
                without_mingle=True,
                without_heartbeat=True,
            )
            with suppress(SystemExit):
                self._controller.start()
            # Celery stops when an entry of its queue is not a message at all.
            if not self._closed.wait(_RETRY_S):
                deliver(b"")


def _consumer(malformed: Callable[[], None], closed: threading.Event) -> type:
    """Return a Celery consumer that counts malformed messages, and reconnects sooner than Celery's 30 seconds."""

    def check_closed() -> None:
        if closed.is_set():
            raise SystemExit

    class CommandConsumer(Consumer):  # type: ignore[misc]
        def ensure_connected(self, conn: Any) -> Any:
            return conn.ensure_connection(interval_start=1, interval_step=0, interval_max=1, callback=check_closed)

        def on_connection_error_after_connected(self, _: Exception) -> None:
            # The sender logs the outage in one line.
            with suppress(Exception):
                self.connection.collect()

        def on_decode_error(self, message: Any, _: Exception) -> None:
            malformed()
            if not message.acknowledged:
                message.ack()

        def on_unknown_message(self, _: object, message: Any, error: Any = None) -> None:
            self.on_decode_error(message, error)

        on_unknown_task = on_invalid_task = on_unknown_message

    return CommandConsumer

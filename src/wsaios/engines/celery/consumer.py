"""A Celery worker in a thread, whose one task hands over the scheduler's messages."""

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from celery import bootsteps, signals
from celery.concurrency.solo import TaskPool
from celery.exceptions import WorkerShutdown
from kombu import Connection

from wsaios.engines.celery.app import lane_app
from wsaios.engines.celery.broker import TASK
from wsaios.engines.remote.transport import Deliver

_RETRY_S: Final = 0.5
_MAX_RESTARTS: Final = 20
"""A consumer that ends this often in a row, each time within `_HEALTHY_S` and before any command, is dead."""
_HEALTHY_S: Final = 30.0


class _Pool(TaskPool):  # type: ignore[misc]
    """The ``solo`` pool, whose task never waits for a handler."""

    # Celery would otherwise forbid every handler in this process to wait for a task of another Celery application.
    task_join_will_block = False


class CeleryWorker:
    """Consumes one queue until `closed` is set. What Celery rejects is delivered as ``b""``, so that it is counted."""

    def __init__(self, name: str, url: str, queue: Any, deliver: Deliver, closed: threading.Event) -> None:
        self._name = name
        self._deliver = deliver
        self._closed = closed
        self._restarts = 0
        self._app = app = lane_app(url, _connection_class(closed))
        app.conf.update(
            task_queues=[queue],
            task_default_queue=queue.name,
            task_default_exchange=queue.exchange.name,
            worker_enable_remote_control=False,
            worker_prefetch_multiplier=0,
            worker_cancel_long_running_tasks_on_connection_loss=True,
            broker_connection_retry_on_startup=True,
            broker_channel_error_retry=True,
        )
        app.steps["consumer"].add(_pause_step(closed))

        def command(message: object = None, *_: object, **__: object) -> None:
            self._restarts = 0
            deliver(message if isinstance(message, bytes) else b"")

        app.task(command, name=TASK, shared=False, typing=False)
        # Celery adds its own tasks and the user's shared ones. An unsigned message must not be able to run them.
        for other in app.tasks.keys() - {TASK}:
            app.tasks.unregister(other)

    def run(self, failed: Callable[[str], None]) -> None:
        """Block until `closed` is set, or until the worker cannot go on and `failed` has been given the reason."""
        reason = f"it stopped {_MAX_RESTARTS} times in a row; see Celery's messages above"
        # Celery looks for the task in the current app, which is one for each thread.
        self._app.set_current()
        # Signals hold their receivers weakly.
        signals.task_rejected.connect(self._count)
        signals.task_unknown.connect(self._count)
        try:
            while not self._closed.is_set() and self._restarts < _MAX_RESTARTS:
                self._run_once()
        except BaseException as error:  # noqa: BLE001  # the worker logs it and exits
            reason = f"{type(error).__name__}: {error}"
        if not self._closed.is_set():
            failed(reason)

    def _run_once(self) -> None:
        began_s = time.monotonic()
        controller = self._app.WorkController(
            hostname=self._name,
            pool_cls=_Pool,
            concurrency=1,
            use_eventloop=False,
            without_gossip=True,
            without_mingle=True,
            without_heartbeat=True,
        )
        with suppress(SystemExit):
            controller.start()
        self._restarts = self._restarts + 1 if time.monotonic() - began_s < _HEALTHY_S else 0
        # Celery stops when an entry of its queue is not a message at all.
        if not self._closed.wait(_RETRY_S):
            self._deliver(b"")

    def _count(self, sender: Any, **_: object) -> None:
        if sender.app is self._app:
            self._deliver(b"")


def _connection_class(closed: threading.Event) -> type:
    """Return a class of connections that are retried every second, and that stop their worker once `closed` is set."""

    def check_closed() -> None:
        if closed.is_set():
            raise WorkerShutdown(0)

    class WorkerConnection(Connection):  # type: ignore[misc]
        def ensure_connection(self, *_: object, **__: object) -> Any:
            # Celery would wait up to 30 s between attempts, after which the worker counts as lost.
            return super().ensure_connection(interval_start=1, interval_step=0, interval_max=1, callback=check_closed)

        def drain_events(self, **options: object) -> Any:
            check_closed()
            return super().drain_events(**options)

    return WorkerConnection


def _pause_step(closed: threading.Event) -> type:
    """Return a bootstep that delays each reconnection. A full Redis accepts connections and then fails them at once."""

    class Pause(bootsteps.StartStopStep):  # type: ignore[misc]
        def stop(self, _: object) -> None:
            closed.wait(_RETRY_S)

    return Pause

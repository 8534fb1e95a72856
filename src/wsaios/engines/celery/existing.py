"""Handlers that run the tasks of an existing Celery application, on its own workers."""

import asyncio
import uuid
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

from amqp import AMQPError, NotFound
from amqp.exceptions import MessageNacked
from celery import states
from celery.app.amqp import AMQP
from kombu.exceptions import DecodeError, OperationalError
from redis import RedisError

from wsaios.config.addresses.brokers import REDIS, address_of
from wsaios.config.convert import key_path
from wsaios.config.sections.celery_apps import CeleryApp
from wsaios.engines.celery.app import new_app
from wsaios.engines.celery.broker import is_amqp
from wsaios.engines.celery.connection import BrokerConnection
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.local.slot_release import CALL
from wsaios.engines.local.tracker import Warn

_FIRST_POLL_S: Final = 0.01
_LONGEST_POLL_S: Final = 1.0
_RESEND_S: Final = 2.0
_UNREACHABLE: Final = (OperationalError, RedisError, AMQPError, MessageNacked, OSError)


class Revoked(GiveUp):
    """Someone else revoked the Celery task."""

    kind = "Revoked"


class TimedOut(Exception):
    """A worker discarded the message because it had expired. The name is the kind of any other timeout."""


class _RetriesWithoutExpiry(AMQP):  # type: ignore[misc]
    """Builds messages whose expiry a task's own retries do not inherit. On Celery 5.2, ``retry()`` would fail."""

    def as_task_v2(self, *arguments: Any, **options: Any) -> Any:
        """Build a message. A worker checks its headers, and then overrides them with the fields in its body."""
        message = super().as_task_v2(*arguments, **options)
        _, _, request_fields = message.body
        request_fields["expires"] = None
        return message


class ExistingTasks:
    """Sends tasks to one application's broker, and polls its result backend.

    The Celery id of a task that was sent is its checkpoint, so that the next scheduler follows it and sends no other.
    `leaving` says whether calls are cancelled only because this scheduler stops; their tasks are then not revoked.
    """

    def __init__(self, name: str, config: CeleryApp, warn: Warn, leaving: Callable[[], bool]) -> None:
        self._config = config
        self._leaving = leaving
        self._warn = partial(warn, lane=name)
        self._failing = False
        self._has_warned_of_clock = False
        path = key_path("celery", name)
        broker = address_of(f"{path}.broker", config.broker, config.broker_env)
        backend = address_of(f"{path}.backend", config.backend, config.backend_env, REDIS)
        # With a backend, the sender would subscribe to each result, and nothing would read the subscription.
        self._sender = _app(broker, None)
        self._reader = _app(broker, backend)
        self._connection = BrokerConnection(self._sender) if is_amqp(broker) else None
        if self._connection is not None:
            weakref.finalize(self, self._connection.discard)
        # One thread each keeps a revoke behind its send, and lets results arrive while the broker is down.
        self._sending = ThreadPoolExecutor(1, "wsaios-celery-send")
        self._reading = ThreadPoolExecutor(1, "wsaios-celery-read")

    def handler(self, task: str) -> Callable[..., Awaitable[Any]]:
        """Return the handler of a task. Its arguments become the task's keyword arguments."""

        async def call(_wsaios_context: Context, **arguments: Any) -> Any:
            return await self._call(task, arguments, _wsaios_context)

        return call

    async def _call(self, task: str, arguments: dict[str, Any], context: Context) -> Any:
        celery_id = context.saved
        deadline = _attempt_deadline()
        try:
            meta = await self._outcome(celery_id, context) if celery_id else None
            # An earlier attempt that was paused has revoked its task, and could not clear the checkpoint.
            if meta is None or meta["status"] == states.REVOKED:
                celery_id = str(uuid.uuid4())
                meta = await self._run(task, arguments, celery_id, _expiry_header(deadline), context)
            if _has_expired_early(meta, deadline):
                self._warn_of_clock()
                celery_id = str(uuid.uuid4())
                meta = await self._run(task, arguments, celery_id, {}, context)
        except asyncio.CancelledError:
            if not self._leaving():
                self._sending.submit(self._revoke, celery_id)
                context.save(None)
            raise
        if meta["status"] == states.SUCCESS:
            return meta["result"]
        context.save(None)
        if _has_expired(meta):
            raise TimedOut(f"the Celery task {celery_id} expired before a worker started it")
        if meta["status"] == states.REVOKED:
            raise Revoked(f"the Celery task {celery_id} was revoked")
        error = meta["result"] if isinstance(meta["result"], Exception) else RuntimeError(repr(meta["result"]))
        error.add_note(f"In the Celery task {celery_id}:\n{meta.get('traceback') or ''}")
        raise error

    async def _run(
        self, task: str, arguments: dict[str, Any], celery_id: str, headers: dict[str, str], context: Context
    ) -> dict[str, Any]:
        """Send one message, and return its outcome."""
        try:
            await asyncio.wrap_future(self._sending.submit(self._publish, task, arguments, celery_id, headers))
        except NotFound:
            raise RetryAfter(_RESEND_S, f"RabbitMQ has no queue {self._config.queue!r}; start a worker") from None
        except _UNREACHABLE as error:
            reason = f"cannot reach the Celery broker: {error}"
            # The message may have arrived all the same.
            raise (GiveUp(reason) if context.at_most_once else RetryAfter(_RESEND_S, reason)) from None
        context.save(celery_id)
        return await self._outcome(celery_id, context)

    def _warn_of_clock(self) -> None:
        if not self._has_warned_of_clock:
            self._warn("a Celery worker's clock is ahead; messages that it discards too early are sent again")
        self._has_warned_of_clock = True

    def _publish(self, task: str, arguments: dict[str, Any], celery_id: str, headers: dict[str, str]) -> None:
        send = partial(
            self._sender.send_task, task, kwargs=arguments, task_id=celery_id, queue=self._config.queue, headers=headers
        )
        if self._connection is None:
            send()
            return
        # The application declares its queue: RabbitMQ refuses a second declaration with other arguments.
        if self._connection.is_open:
            # A connection that broke while it was idle is replaced now, when nothing can be sent twice.
            with suppress(*_UNREACHABLE), self._connection.use() as connection:
                connection.default_channel.queue_declare(self._config.queue, passive=True)
        checked = self._connection.is_open
        with self._connection.use() as connection:
            if not checked:
                connection.default_channel.queue_declare(self._config.queue, passive=True)
            send(connection=connection, declare=[])

    async def _outcome(self, celery_id: str, context: Context) -> dict[str, Any]:
        """Poll until the task has finished. An outage of the backend is waited out, since the task may be running."""
        pause_s = _FIRST_POLL_S
        while True:
            try:
                meta = await asyncio.wrap_future(self._reading.submit(self._read, celery_id))
            except (DecodeError, UnicodeError) as error:
                context.save(None)
                raise GiveUp(f"the result of the Celery task {celery_id} is not JSON: {error}") from None
            except _UNREACHABLE as error:
                if not self._failing:
                    self._warn("cannot reach the Celery result backend; retrying", reason=str(error))
                self._failing = True
            else:
                self._failing = False
                if meta["status"] in states.READY_STATES:
                    return meta
                context.progress(None, f"Celery task {celery_id} is {meta['status']}")
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, _LONGEST_POLL_S)

    def _read(self, celery_id: str) -> dict[str, Any]:
        # Each thread has its own `backend`.
        return dict(self._reader.backend.get_task_meta(celery_id, cache=False))

    def _revoke(self, celery_id: str) -> None:
        try:
            self._sender.control.revoke(celery_id, terminate=self._config.terminate)
        except _UNREACHABLE as error:
            self._warn("cannot revoke a Celery task; it may still run", id=celery_id, reason=str(error))


def _app(broker: str, backend: str | None) -> Any:
    app = new_app(broker, backend)
    app.amqp_cls = _RetriesWithoutExpiry
    app.conf.update(task_publish_retry=False, task_serializer="json", result_serializer="json", accept_content=["json"])
    return app


def _attempt_deadline() -> datetime | None:
    """Return when the attempt that is beginning will time out, if ever."""
    call = CALL.get()
    timeout_s = None if call is None else call[1].work.timeout_s
    return None if timeout_s is None else datetime.now(UTC) + timedelta(seconds=timeout_s)


def _expiry_header(deadline: datetime | None) -> dict[str, str]:
    """Return the header that makes workers discard a message after the deadline.

    Celery's option ``expires`` would also make RabbitMQ drop the message without storing a result, so that the next
    scheduler would wait for it in vain.

    Messages need an expiry because a revoke reaches only the workers that are running.
    """
    return {} if deadline is None else {"expires": deadline.isoformat()}


def _has_expired(meta: dict[str, Any]) -> bool:
    """Return whether a stored outcome says that a worker discarded the message as expired."""
    return meta["status"] == states.REVOKED and str(meta["result"]) == "expired"


def _has_expired_early(meta: dict[str, Any], deadline: datetime | None) -> bool:
    """Return whether a message has expired only because its worker's clock is ahead."""
    if deadline is None or not _has_expired(meta) or not meta.get("date_done"):
        return False
    worker_time = datetime.fromisoformat(str(meta["date_done"]))
    # Older versions of Celery store UTC without a zone.
    return datetime.now(UTC) < deadline <= worker_time.replace(tzinfo=worker_time.tzinfo or UTC)

"""The expiry of messages to an existing Celery application. A revoke reaches only the workers that are running."""

from datetime import UTC, datetime, timedelta
from typing import Any

from celery import states
from celery.app.amqp import AMQP

from wsaios.engines.local.slot_release import CALL


class RetriesWithoutExpiry(AMQP):  # type: ignore[misc]
    """Builds messages whose expiry a task's own retries do not inherit. On Celery 5.2, ``retry()`` would fail."""

    def as_task_v2(self, *arguments: Any, **options: Any) -> Any:
        """Build a message. A worker checks its headers, and then overrides them with the fields in its body."""
        message = super().as_task_v2(*arguments, **options)
        _, _, request_fields = message.body
        request_fields["expires"] = None
        return message


def attempt_deadline() -> datetime | None:
    """Return when the attempt that is beginning will time out, if ever."""
    call = CALL.get()
    timeout_s = None if call is None else call[1].work.timeout_s
    return None if timeout_s is None else datetime.now(UTC) + timedelta(seconds=timeout_s)


def expiry_header(deadline: datetime | None) -> dict[str, str]:
    """Return the header that makes workers discard a message after the deadline.

    Celery's option ``expires`` would also make RabbitMQ drop the message without storing a result, so that the next
    scheduler would wait for it in vain.
    """
    return {} if deadline is None else {"expires": deadline.isoformat()}


def has_expired(meta: dict[str, Any]) -> bool:
    """Return whether a stored outcome says that a worker discarded the message as expired."""
    return meta["status"] == states.REVOKED and str(meta["result"]) == "expired"


def has_expired_early(meta: dict[str, Any], deadline: datetime | None) -> bool:
    """Return whether a message has expired only because its worker's clock is ahead."""
    if deadline is None or not has_expired(meta) or not meta.get("date_done"):
        return False
    worker_time = datetime.fromisoformat(str(meta["date_done"]))
    # Older versions of Celery store UTC without a zone.
    return datetime.now(UTC) < deadline <= worker_time.replace(tzinfo=worker_time.tzinfo or UTC)

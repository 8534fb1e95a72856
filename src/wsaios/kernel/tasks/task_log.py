"""The lines that a handler logged, and the records in which the ledger stores them."""

from datetime import datetime
from typing import Final

import msgspec

from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import RecordChange

LOGS: Final = "task_logs"
"""The record collection of the lines of one attempt, as JSON. The SQL that sums a tenant's stored bytes reads it."""
LOGGED: Final = "task_logs.tasks"
"""The record collection with one empty record for each task that has lines, so that pruning need not read them."""
MAX_LINES: Final = 100
MAX_BYTES: Final = 16_000
KEPT_ATTEMPTS: Final = 5
"""It is odd, because a task's fence often grows by two from one attempt to the next."""


class LogLine(msgspec.Struct, frozen=True):
    """One line that a handler logged.

    Attributes:
        at: The time in UTC, by the clock of the machine that ran the handler.
        level: The name of its level in lower case, such as ``info``.
        message: The text, followed by any fields and traceback.
        logger: The name of its logger; empty for `Context.logger`.
        attempt: The number of the attempt, from 1.
    """

    at: datetime
    level: str
    message: str
    logger: str = ""
    attempt: int = 1


class AttemptLog(msgspec.Struct, frozen=True):
    """The last lines of an attempt so far. `lines` is a JSON array of `LogLine`."""

    tenant: str
    lines: bytes


def log_prefix(tenant: str, task: int) -> str:
    """Return how the keys of a task's lines begin. This is also its key in `LOGGED`."""
    return tenant_key(tenant, prefix_of(task))


def task_in(prefix: str) -> int:
    """Return the task of a `log_prefix`."""
    return int(prefix.rpartition("\x1f")[2].rstrip("/"))


def log_keys(prefix: str) -> list[str]:
    """Return all keys under which a task can have lines."""
    return [f"{prefix}{slot}" for slot in range(KEPT_ATTEMPTS)]


def storing(task: int, fence: int, log: AttemptLog) -> list[RecordChange]:
    """Return the changes that store an attempt's lines.

    The attempts of a task take turns with a fixed number of keys. This bounds its log without reading the ledger.
    """
    prefix = log_prefix(log.tenant, task)
    return [RecordChange(LOGGED, prefix, b""), RecordChange(LOGS, log_keys(prefix)[fence % KEPT_ATTEMPTS], log.lines)]

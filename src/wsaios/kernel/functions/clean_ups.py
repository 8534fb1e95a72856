"""The record of a cancelled durable function whose clean-up did not finish."""

from datetime import datetime
from typing import Final, Literal

import msgspec

from wsaios.kernel.costs.usage import DAY_US
from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.ids import decode

UNFINISHED: Final = "durable.unfinished"
"""The record collection of `UnfinishedCleanUp`, by `prefix_of` the task. A record is kept as long as its task."""
RECENTLY_UNFINISHED: Final = "durable.unfinished.recent"
"""The record collection that lists the same values by `recent_key`. They expire after `LISTED_US`."""
LISTED_US: Final = 7 * DAY_US

UnfinishedKind = Literal["not_run", "failed", "incomplete"]


class UnfinishedCleanUp(msgspec.Struct, frozen=True):
    """Why the steps of a cancelled durable function may not have been undone.

    Attributes:
        task: The id of the cancelled task.
        kind: ``not_run`` if the clean-up couldn't run, ``failed`` if it failed for good, or ``incomplete`` if it ran
            but may have left something out.
        at: When this was recorded, in UTC.
        fence: The task's fence at its cancellation, as in its history.
        steps: Some of the steps that the clean-up may have missed, if any are known.
        clean_up_task: The id of the task that ran the clean-up, if there was one. If it has failed, you can replay it.
    """

    task: str
    handler: str
    tenant: str
    kind: UnfinishedKind
    reason: str
    at: datetime
    fence: int
    steps: tuple[str, ...] = ()
    clean_up_task: str | None = None


def cursor_after(record: UnfinishedCleanUp) -> str:
    """Return the cursor for the page of `RECENTLY_UNFINISHED` that follows a record."""
    return recent_key(record.tenant, decode(record.task)).encode().hex()


def recent_key(tenant: str, task: int = 0) -> str:
    """Return a task's key in `RECENTLY_UNFINISHED`. Without a task, return the prefix of the tenant's keys."""
    return f"{tenant}\x1f{prefix_of(task) if task else ''}"


decode_unfinished: Final = msgspec.json.Decoder(UnfinishedCleanUp).decode

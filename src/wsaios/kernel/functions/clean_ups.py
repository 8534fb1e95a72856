"""What a stopped call says about its clean-up, and the record of a clean-up that did not finish."""

from collections.abc import Collection
from datetime import datetime
from enum import StrEnum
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

NO_CLEAN_UP_TASKS: Final = (
    "this clean-up task is from an earlier release, and can't run because cancelled functions are no longer replayed; "
    "undo the steps of the cancelled task by hand"
)
_MARK: Final = "\x1e"
"""Begins every entry of `Ended.failed_steps` that is not the name of a step."""

UnfinishedKind = Literal["not_run", "failed", "incomplete"]


class CleanUpReport(StrEnum):
    """What a stopped call says about its clean-up, as an entry of `Ended.failed_steps`. Release 0.15.0 reads these."""

    FINISHED = f"{_MARK}no clean-up"
    """The function has handled the stop, and nothing is left to clean up."""
    SKIPPED = f"{_MARK}clean-up tried"
    """It has a clean-up, which could not run."""
    FAILED = f"{_MARK}clean-up failed"
    CUT_SHORT = f"{_MARK}clean-up interrupted"
    REPLAYING = f"{_MARK}between steps"
    """It had not got back to where its previous call had stopped."""
    UNAWARE = f"{_MARK}returned unaware"
    """It has gone on after catching the stop or, as a regular function, without knowing of it."""
    UNKNOWN = f"{_MARK}unreported"


def report_in(entries: Collection[str]) -> CleanUpReport | None:
    """Return the report in `Ended.failed_steps`, or None if there is none."""
    marks = [entry for entry in entries if entry.startswith(_MARK)]
    return next((report for report in CleanUpReport if report in marks), CleanUpReport.UNKNOWN) if marks else None


def steps_in(entries: Collection[str]) -> list[str]:
    """Return the names of the steps in `Ended.failed_steps`."""
    return [entry for entry in entries if not entry.startswith(_MARK)]


class UnfinishedCleanUp(msgspec.Struct, frozen=True):
    """Why the steps of a cancelled durable function may not have been undone.

    Attributes:
        task: The id of the cancelled task.
        kind: ``not_run`` if its ``except`` and ``finally`` blocks may not have run, or ``failed`` if one of their steps
            failed or was cut short. Only records of earlier releases are ``incomplete``.
        at: When this was recorded, in UTC.
        fence: The task's fence at its cancellation, as in its history.
        steps: In a record of an earlier release, some of the steps that the clean-up may have missed.
        clean_up_task: The id of the task with which an earlier release was to run the clean-up.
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

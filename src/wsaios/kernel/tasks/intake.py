"""Records that clients write to the intake table of a PostgreSQL ledger, for the scheduler to admit."""

from collections.abc import Sequence
from enum import IntEnum
from typing import Any

import msgspec

from wsaios.kernel.storage.batch_meta import Meta
from wsaios.kernel.tasks.task import NewTask

LANE_OF: str = "lane of:"
"""Prefix of a handler name that forms the cancellation scope of that handler's tasks without an explicit lane."""
NOT_ADMITTED: str = "waits to be taken in by a scheduler"
"""The reason of a task that has not been admitted yet. It is stored and compared, so the text must not change."""


class IntakeKind(IntEnum):
    """What an intake row holds: individual tasks, a batch header, or a chunk of a batch's rows."""

    TASKS = 1
    BATCH = 2
    ROWS = 3


class IntakeTask(msgspec.Struct, frozen=True, array_like=True):
    """A submitted task without its id.

    `given` names the options that the caller set; the others come from the handler. If it includes `delay_s`, the
    task's `due_us` is relative to the time at which the task was enqueued. `defaults` and `fits_caller` are as in
    `SubmitOne`.
    """

    task: NewTask
    given: tuple[str, ...] = ()
    defaults: dict[str, Any] | None = None
    fits_caller: bool = False

    def due_us(self, at_us: int) -> int | None:
        """Return the earliest start time of the task if it was enqueued at `at_us`, or None if it has none."""
        due_us = self.task.due_us
        return due_us if due_us is None or "delay_s" not in self.given else at_us + due_us


class IntakeBatch(msgspec.Struct, frozen=True, array_like=True):
    """A batch header; `like` is the template for its rows, a task without arguments."""

    like: IntakeTask
    keep: bool
    meta: Meta
    rows: int = 0
    ranges: list[tuple[int, int]] = []
    key: str | None = None


class IntakeRows(msgspec.Struct, frozen=True, array_like=True):
    """A chunk of a batch: the JSON arguments of each row, and the template (`like`) that all rows share."""

    like: IntakeTask
    rows: list[bytes]


class IntakeRecord(msgspec.Struct, frozen=True):
    """A row of the intake table, covering `length` ids starting at `first`.

    `batch` is 0 for individual tasks, and `at_us` is when the row was enqueued. `called_off` has a (scope, reason) pair
    for each cancellation of a lane, or of all work, since then.
    """

    place: int
    kind: int
    first: int
    length: int
    batch: int
    at_us: int
    body: bytes
    called_off: Sequence[Sequence[str]] = ()

"""What clients leave in the intake of a ledger on a server, for its owner to take in."""

from collections.abc import Sequence
from enum import IntEnum
from typing import Any

import msgspec

from wsaios.kernel.task import NewTask

LANE_OF: str = "lane of:"
"""Before the name of a handler: the scope of its tasks that have no lane of their own."""
LEFT: str = "waits to be taken in by a scheduler"
"""The reason of a task that is in the intake still."""


class IntakeKind(IntEnum):
    """What a row of the intake holds: tasks of their own, the head of a batch, or some of its rows."""

    TASKS = 1
    BATCH = 2
    ROWS = 3


class IntakeTask(msgspec.Struct, frozen=True, array_like=True):
    """A call without its id; `given` names the options that the caller chose, the others are its handler's.

    With a `delay_s` among them the `due_us` of the task counts from the time at which it was left.
    """

    task: NewTask
    given: tuple[str, ...] = ()

    def due_us(self, at_us: int) -> int | None:
        """When it may start, if it was left at that time."""
        due_us = self.task.due_us
        return due_us if due_us is None or "delay_s" not in self.given else at_us + due_us


class IntakeBatch(msgspec.Struct, frozen=True, array_like=True):
    """The head of a batch: `like` is one of its rows without arguments."""

    like: IntakeTask
    keep: bool
    meta: dict[str, Any]
    rows: int = 0
    ranges: list[tuple[int, int]] = []


class IntakeRows(msgspec.Struct, frozen=True, array_like=True):
    """Some rows of a batch: arguments as JSON, and what every one of them is like otherwise."""

    like: IntakeTask
    rows: list[bytes]


class IntakeRecord(msgspec.Struct, frozen=True):
    """A row of the intake: it stands for `length` ids from `first`; `batch` 0 is none. `at_us` is when it came.

    `called_off` has a (scope, reason) for each time that a lane or everything was cancelled since.
    """

    place: int
    kind: int
    first: int
    length: int
    batch: int
    at_us: int
    body: bytes
    called_off: Sequence[Sequence[str]] = ()

"""Small values shared by the parts of the executor and the scheduler core."""

from typing import Final, NamedTuple

Ref = tuple[int, int]
"""The (task id, fence) of an attempt."""


class Span(NamedTuple):
    """How many tasks in a row a window may start before another window of its lane comes first.

    Attributes:
        until: The position at which another window takes over; None if there is no such position.
        most: The maximum number of tasks; None for no maximum.
    """

    until: tuple[int, int] | None
    most: int | None


AWAITING: Final = 1
"""Reason for releasing a slot: the call awaits other tasks."""
SUSPENDED: Final = 2
"""Reason for releasing a slot: the call stopped at a checkpoint."""
HUNG: Final = 4
"""Reason for releasing a slot: the call outlived its timeout, and another worker took over the slot."""
LENT: Final = 8
"""Reason for releasing a slot: the call waits for a model with `keep_slot`. Only calls of models may use the slot."""


class YieldState:
    """The scheduling state of a call that can be suspended or preempted.

    Attributes:
        key: The sort key with which the call competes for a slot.
        priority_class: The priority class in which it competes.
        tenant: The tenant whose fair-share counter orders it.
        level: How many times it has used up its time quantum.
        asked_us: When it was asked to yield; None if no request is pending.
    """

    __slots__ = ("asked_us", "key", "level", "priority_class", "tenant")

    def __init__(self, key: int, priority_class: int, tenant: str) -> None:
        self.key = key
        self.priority_class = priority_class
        self.tenant = tenant
        self.level = 0
        self.asked_us: int | None = None


class SuspendedCall(NamedTuple):
    """A call that stopped at a checkpoint, with the sort key at which it resumes."""

    key: int
    task: int
    ref: tuple[int, int]

    @property
    def place(self) -> tuple[int, int]:
        """The (sort key, task id), comparable with the position of a ready task."""
        return self.key, self.task


class SlotClaim(NamedTuple):
    """The priority class and sort key of the candidate for a lane's next slot.

    `suspended` is true for a suspended call and false for a task that has not started.
    """

    priority_class: int
    key: int
    suspended: bool

"""Small values shared by the parts of the executor and the scheduler core."""

from typing import Final, NamedTuple

Ref = tuple[int, int]


class Span(NamedTuple):
    """How long a window goes on being the best one: up to (key, id) `until` (None: its end), and for `most` tasks."""

    until: tuple[int, int] | None
    most: int | None


AWAITING: Final = 1
"""Why a call stands aside: it awaits other tasks."""
SUSPENDED: Final = 2
"""Why a call stands aside: it stopped at a checkpoint."""
HUNG: Final = 4
"""Why a call stands aside: it outlived its time, and another worker serves its slot."""


class YieldState:
    """What is known of a call that may give its slot away.

    The place from which it goes on, in which class of work and in whose turn, how often it used up its time, and since
    when it is asked to make room.
    """

    __slots__ = ("asked_us", "grade", "key", "level", "tenant")

    def __init__(self, key: int, grade: int, tenant: str) -> None:
        self.key = key
        self.grade = grade
        self.tenant = tenant
        self.level = 0
        self.asked_us: int | None = None


class SuspendedCall(NamedTuple):
    """A call that stopped at a checkpoint, with the place from which it goes on."""

    key: int
    task: int
    ref: tuple[int, int]

    @property
    def place(self) -> tuple[int, int]:
        """(key, id), as that of a task."""
        return self.key, self.task


class SlotClaim(NamedTuple):
    """What takes the next slot of a lane: its class of work and its place; `goes_on`: a call that had stopped."""

    grade: int
    key: int
    goes_on: bool

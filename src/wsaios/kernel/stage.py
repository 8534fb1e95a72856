"""Several handlers one after the other: each result is the argument of the next, and a queue stands before each."""

from typing import Any, Final, Literal, get_args

import msgspec

BUFFER: Final = 1000
MOST_WAITING: Final = 1_000_000
Overflow = Literal["wait", "reject", "drop_oldest"]
OVERFLOWS: Final[tuple[Overflow, ...]] = get_args(Overflow)
THEN: Final = "then"
Meta = dict[str, Any]
"""What the ledger keeps beside a batch: its queues are a part of that, so each commit has their counts."""


class Stage(msgspec.Struct, frozen=True):
    """A handler that is called with each result of the one before it.

    Of a batch at most `buffer` rows stand there, those that run included and paused ones not. With ``"wait"`` nothing
    begins at the handler before it that would find no place here; with ``"reject"`` a row that finds none fails, and
    with ``"drop_oldest"`` the first row of the batch that waits there is cancelled.
    """

    handler: str
    buffer: int = BUFFER
    overflow: Overflow = "wait"


class Queue(msgspec.Struct):
    """How many rows of a batch stand at a stage, and how many run before it; `lost` were rejected or dropped there.

    `paused` are those of `rows` that take no place in the buffer: nobody knows for how long.
    """

    handler: str
    buffer: int
    overflow: Overflow
    rows: int = 0
    coming: int = 0
    lost: int = 0
    paused: int = 0

    @property
    def taken(self) -> int:
        """How many places of the buffer are taken."""
        return self.rows - self.paused

    @property
    def room(self) -> int:
        """How many rows may begin at the handler before it."""
        return max(0, self.buffer - self.taken - self.coming) if self.overflow == "wait" else self.buffer

    def least(self, size: int) -> int:
        """For how many rows there must be room before a micro-batch of `size` begins at the handler before it."""
        busy = self.taken + self.coming > 0
        return max(1, min(size, self.buffer) // 2) if busy else 1


def put_stages(meta: Meta, stages: tuple[Stage, ...]) -> None:
    """Have the rows of a new batch go on with these handlers."""
    if stages:
        meta[THEN] = [Queue(stage.handler, stage.buffer, stage.overflow) for stage in stages]


def queues(meta: Meta) -> list[Queue]:
    """The queues of a batch in their order; none where its rows have one handler."""
    found: Any = meta.get(THEN)
    if not found:
        return []
    if type(found[0]) is not Queue:
        found = meta[THEN] = msgspec.convert(found, list[Queue])
    queued: list[Queue] = found
    return queued


def queue_of(meta: Meta, handler: str) -> Queue | None:
    """The queue before a handler; None: rows begin with it."""
    return next((queue for queue in queues(meta) if queue.handler == handler), None)


def queue_after(meta: Meta, handler: str) -> Queue | None:
    """The queue into which the results of a handler go; None: they are those of the batch."""
    found = queues(meta)
    place = next((place for place, queue in enumerate(found, 1) if queue.handler == handler), 0)
    return found[place] if place < len(found) else None

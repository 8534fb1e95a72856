"""Pipelines of handlers: each result is the argument of the next handler, which has a bounded queue."""

from collections.abc import Sequence
from typing import Any, Final, Literal, get_args

import msgspec

from wsaios.kernel.storage.batch_meta import Meta

BUFFER: Final = 1000
MAX_BUFFER: Final = 1_000_000
Overflow = Literal["wait", "reject", "drop_oldest"]
OVERFLOWS: Final[tuple[Overflow, ...]] = get_args(Overflow)


class Stage(msgspec.Struct, frozen=True):
    """A pipeline stage: a handler that is called with each result of the previous handler.

    The stage holds at most `buffer` rows of a batch, counting running rows but not paused ones. When it is full,
    `overflow` applies: ``"wait"`` holds back the previous handler, ``"reject"`` fails the new row, and
    ``"drop_oldest"`` cancels the oldest row that is waiting at this stage.

    A model may have several stages. They count as one, with the queue of the first of them.

    The previous handler starts only as many rows as will fit, so `buffer` also limits its concurrency. Replaying the
    batch doesn't bring back a dropped row. ``wsaios batch status`` shows how many rows were rejected or dropped.

    A row's whole chain is one task, with one id and one result, but each handler has its own attempts, timeout, lane
    and concurrency key. The options of `submit` apply to every stage, except that `lane` applies only to the first. A
    stage's input is kept only until that stage succeeds, so to repeat an earlier stage, submit the row again.
    """

    handler: str
    buffer: int = BUFFER
    overflow: Overflow = "wait"


class Queue(msgspec.Struct):
    """The row counts of a batch at one pipeline stage.

    Attributes:
        rows: Rows at this stage.
        coming: Rows running in the previous handler.
        lost: Rows that this stage rejected or dropped.
        paused: How many of `rows` are paused. They use no buffer space, because a pause can last indefinitely.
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
        """The number of rows that occupy the buffer."""
        return self.rows - self.paused

    @property
    def room(self) -> int:
        """The number of rows that may start in the previous handler."""
        return max(0, self.buffer - self.taken - self.coming) if self.overflow == "wait" else self.buffer

    def least(self, size: int) -> int:
        """Return how much `room` is needed before a micro-batch of `size` rows starts in the previous handler."""
        busy = self.taken + self.coming > 0
        return max(1, min(size, self.buffer) // 2) if busy else 1


def put_stages(meta: Meta, stages: tuple[Stage, ...]) -> None:
    """Add an empty queue for each stage to the metadata of a new batch."""
    if stages:
        meta["then"] = [Queue(stage.handler, stage.buffer, stage.overflow) for stage in stages]


def queues(meta: Meta) -> list[Queue]:
    """Return a batch's stage queues in order; the list is empty if the batch has a single handler."""
    stored: Any = meta.get("then")
    if not stored:
        return []
    if type(stored[0]) is not Queue:
        stored = meta["then"] = msgspec.convert(stored, list[Queue])
    queued: list[Queue] = stored
    return queued


def own_queues(meta: Meta, first: str) -> list[Queue]:
    """Return the queues that count rows: one for each handler other than the batch's `first`, in order.

    The rows of all stages of a model wait in one shard. If a later one had a queue, the model could wait for itself.
    """
    by_handler: dict[str, Queue] = {}
    for queue in queues(meta):
        if queue.handler != first:
            by_handler.setdefault(queue.handler, queue)
    return list(by_handler.values())


def queue_of(meta: Meta, first: str, handler: str) -> Queue | None:
    """Return the queue that feeds `handler`, or None if it is the batch's `first` one."""
    return None if handler == first else next((queue for queue in queues(meta) if queue.handler == handler), None)


def queue_after(meta: Meta, first: str, handler: str) -> Queue | None:
    """Return the queue that follows `handler` among `own_queues`, or None if it is the last handler."""
    chain = own_queues(meta, first)
    index = next((index for index, queue in enumerate(chain, 1) if queue.handler == handler), 0)
    return chain[index] if index < len(chain) else None


def numbered_stage(handler: str, position: int) -> str:
    """Return the name that tells apart a stage of a model that has several. The first handler has the position 0."""
    return f"{handler} (stage {position + 1})"


def stage_names(later: Sequence[str]) -> list[str]:
    """Return a distinct name for each of the handlers after the first, by which its template is stored."""
    numbered = enumerate(later, 1)
    return [numbered_stage(name, position) if later.count(name) > 1 else name for position, name in numbered]

"""Find order keys whose tasks wait for each other."""

from collections.abc import Iterator
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise
from typing import Final, NamedTuple

from wsaios.kernel.functions.durable import parent_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, Reads, RecordsBetween
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.order_keys import QUEUES, queue_in, task_in

_PAGE: Final = 1000
_AFTER_ALL_QUEUES: Final = "g"
"""The names of queues are hexadecimal."""


class KeyWait(NamedTuple):
    """The task `holder` has the turn under one order key, and has started the task `waiting`, which waits for `key`.

    Attributes:
        is_awaited: They are connected by ``call``. Otherwise only the holder's code knows whether it awaits the result.
    """

    holder: int
    waiting: int
    key: str
    is_awaited: bool


def has_order_keys(reads: Reads) -> bool:
    """Return whether any unfinished task has an order key."""
    return bool(reads.asked(RecordsBetween(QUEUES, "", _AFTER_ALL_QUEUES, 1, descending=False, now_us=0)).records)


def order_cycles(reads: Reads) -> list[list[KeyWait]]:
    """Return cycles in which the key of each wait is held by the holder of the next. Reads all tasks with a key."""
    waits = _waits_between_queues(reads)
    # A cycle of awaited calls is a deadlock for certain, so another cycle through the same queues must not hide it.
    certain = _cycles({queues: wait for queues, wait in waits.items() if wait.is_awaited})
    holders = {wait.holder for cycle in certain for wait in cycle}
    return certain + _cycles({queues: wait for queues, wait in waits.items() if wait.holder not in holders})


def _cycles(waits: dict[tuple[str, str], KeyWait]) -> list[list[KeyWait]]:
    """Return cycles that share no queue. `waits` is keyed by the queues of the holder and of the waiting task."""
    holders_queues: dict[str, list[str]] = {}
    for held, awaited in waits:
        holders_queues.setdefault(awaited, []).append(held)
    cycles = []
    while True:
        try:
            TopologicalSorter(holders_queues).prepare()
        except CycleError as error:
            queues: list[str] = error.args[1]
            cycles.append([waits[pair] for pair in pairwise(queues)])
            for queue in queues[1:]:
                del holders_queues[queue]
        else:
            return cycles


def _waits_between_queues(reads: Reads) -> dict[tuple[str, str], KeyWait]:
    holder_of_queue: dict[str, int] = {}
    started_tasks: list[tuple[str, int, str, tuple[str, ...]]] = []
    for entries in _pages_of_entries(reads):
        queue_of_task = {}
        for entry in entries:
            holder_of_queue.setdefault(queue_in(entry.key), task_in(entry.value))
            queue_of_task[task_in(entry.value)] = queue_in(entry.key)
        for task in reads.asked(ById(tuple(queue_of_task))).tasks:
            turn = task.body.turn
            if turn is not None and turn.waits and task.body.lineage is not None:
                started_tasks.append((queue_of_task[task.id], task.id, turn.key, task.body.lineage.above))
    held_queues = {encode(holder): queue for queue, holder in holder_of_queue.items()}
    waits: dict[tuple[str, str], KeyWait] = {}
    for queue, task_id, key, ancestors in started_tasks:
        for held in (held_queues[name] for name in ancestors if name in held_queues):
            known = waits.get((held, queue))
            if known is None or not known.is_awaited:
                holder = holder_of_queue[held]
                waits[held, queue] = KeyWait(holder, task_id, key, _awaits(reads, holder, task_id))
    return waits


def _pages_of_entries(reads: Reads) -> Iterator[list[Record]]:
    low = ""
    while page := reads.asked(
        RecordsBetween(QUEUES, low, _AFTER_ALL_QUEUES, _PAGE, descending=False, now_us=0)
    ).records:
        yield page
        low = f"{page[-1].key}!"  # sorts before the entry of an undo


def _awaits(reads: Reads, holder: int, task_id: int) -> bool:
    """Return whether a chain of unfinished calls of ``call`` and ``call_many`` leads from `holder` to a task."""
    while task_id and (view := reads.task_view(task_id)) is not None and view.live is not None:
        if task_id == holder:
            return True
        if view.shard.batch:
            batch = reads.batch(view.shard.batch)
            step = None if batch is None else parent_of(batch.meta)
            task_id = 0 if step is None else step.task
        else:
            task_id = 0 if view.live.body.durable is None else view.live.body.durable.parent
    return False

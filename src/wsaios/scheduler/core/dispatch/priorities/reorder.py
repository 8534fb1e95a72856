"""Changing the ordering policy at run time: waiting tasks get new sort keys in chunks, one chunk per commit."""

from typing import Any, Final

import msgspec

from wsaios.kernel.ids import IdRange
from wsaios.kernel.policy import Ordering
from wsaios.kernel.ports.engine import AttemptRef
from wsaios.kernel.ports.events import Reorder
from wsaios.kernel.ports.ledger import LiveAfter, QueryResult
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.components.executor.values import SUSPENDED
from wsaios.scheduler.core.state.task_table import TaskTable

ORDER: Final = ("policy", "order")
"""The key of the fact that stores the ordering."""
_SCAN_IN_PROGRESS: Final = ("policy", "moving")
_CHUNK: Final = 500


class Reordering:
    """Recomputes the sort keys of all unfinished tasks in id order. The scan restarts after a crash.

    Tasks submitted during the scan get their sort keys from the new policy.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        # The first and last id of each range of tasks that has yet to be scanned.
        self._spans: list[tuple[int, int]] = []
        self._changed_us = -1

    @property
    def busy(self) -> bool:
        """Whether some waiting tasks may still have sort keys from the old policy."""
        return bool(self._spans)

    def change(self, event: Reorder) -> None:
        """Switch to another ordering, and reply once the change is durable."""
        table = self._table
        ordering = event.ordering
        self.set(ordering)
        table.reply(event.token, ordering)

    def set(self, ordering: Ordering) -> None:
        """Switch to another ordering, store it, and start recomputing sort keys."""
        table = self._table
        before = table.executor.ordering
        table.executor.order(ordering)
        self._update_running_calls(new_policy=ordering.policy != before.policy)
        table.commit.facts.append((*ORDER, msgspec.to_builtins(ordering)))
        self._changed_us = table.now_us
        self._scan([(0, table.id_high)])

    def _update_running_calls(self, *, new_policy: bool) -> None:
        """Give suspended and preemptible calls new sort keys and, with `new_policy`, that policy's time slice."""
        table = self._table
        executor = self._table.executor
        has_new_time_slice = new_policy and executor.yields.quantum_us() is not None
        for ref in executor.slots:
            reservation = executor.slots.reservation(ref)
            # The attempts of a micro-batch share one call, which is handled only for the first of them.
            served = table.tasks_of_call(ref) if reservation is not None and ref == reservation.refs[0] else ()
            if reservation is None or not served:
                continue
            if reservation.yield_state is not None:
                executor.yields.renew(ref, executor.sort_key(reservation.shard, served[0].body, table.now_us))
            is_coroutine = executor.kinds.get(reservation.lane) == "async"
            if has_new_time_slice and is_coroutine and not reservation.released_for & SUSPENDED:
                # A call receives its time slice when it is resumed, so suspend it. Suspended calls need nothing.
                table.effects.preempts.append(AttemptRef(*ref))

    def sealed(self, batch: Batch) -> None:
        """Recompute the sort keys of a newly sealed batch if it was opened before the policy changed."""
        if batch.created_us <= self._changed_us:
            self._scan([(first, IdRange(first, length).last) for first, length in batch.ranges if length])

    def recover(self, facts: list[tuple[str, str, Any]]) -> None:
        """Restart the scan if the previous leader did not complete it."""
        if any((component, key) == _SCAN_IN_PROGRESS and value for component, key, value in facts):
            self._scan([(0, self._table.id_high)])

    def _scan(self, spans: list[tuple[int, int]]) -> None:
        """Add ranges of ids to the scan, and start it unless it is in progress."""
        if not self._spans:
            self._table.commit.facts.append((*_SCAN_IN_PROGRESS, True))
        was_scanning = self.busy
        self._spans = [*self._spans, *spans]
        if not was_scanning:
            self._query_next_chunk()

    def _query_next_chunk(self) -> None:
        if self._spans:
            first, last = self._spans[0]
            self._table.ask(LiveAfter(first - 1, last, _CHUNK), self._apply_chunk)
        else:
            self._table.commit.facts.append((*_SCAN_IN_PROGRESS, None))

    def _apply_chunk(self, answer: QueryResult) -> None:
        """Give new sort keys to one chunk of tasks, and query the next."""
        table = self._table
        for task in table.adopt(answer.tasks):
            shard = table.shards[task.shard]
            key = table.executor.sort_key(shard, task.body, table.now_us)
            if key != task.key:
                ref = (task.id, task.fence)
                old_key = task.key
                table.executor.move(task, shard, key)
                table.touch(task)
                reservation = table.executor.slots.reservation(ref)
                if (
                    reservation is not None
                    and reservation.yield_state is not None
                    and reservation.yield_state.key == old_key
                ):
                    # The call started during the scan, with its old sort key.
                    table.executor.yields.renew(ref, key)
        # A window that was waiting behind an earlier task with the same concurrency key may now rank first.
        for window in list(table.executor.windows.values()):
            if window.parked is Parked.CONCURRENCY_KEY:
                table.executor.unpark(window)
        ids = [task.id for task in answer.tasks]
        if len(ids) < _CHUNK:
            self._spans.pop(0)
        else:
            _, last_id = self._spans[0]
            self._spans[0] = (ids[-1] + 1, last_id)
        self._query_next_chunk()

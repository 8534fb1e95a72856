"""Preempting running calls, so that waiting tasks of a higher priority class get their slots and limits."""

from collections import Counter

from wsaios.kernel.ports.engine import AttemptRef
from wsaios.kernel.states import State
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.components.executor.preemption import KEEPS_RESOURCES
from wsaios.scheduler.core.dispatch.parking import Parking
from wsaios.scheduler.core.dispatch.pauses import Pauses
from wsaios.scheduler.core.dispatch.starter import GAVE_WAY
from wsaios.scheduler.core.state.task_table import TaskTable


class Preemptor:
    """Interrupts the calls that the executor's `Preemption` selects."""

    def __init__(self, table: TaskTable, pauses: Pauses, parking: Parking) -> None:
        self._table = table
        self._executor = table.executor
        self._limiters = table.executor.slots.limiters
        self._arbiter = table.executor.arbiter
        self._pauses = pauses
        self._parking = parking
        self._warned_lanes: set[str] = set()

    def preempt(self, lane: str) -> None:
        """Preempt calls of lower priority classes for waiting tasks. Slots are freed when the engine confirms."""
        executor = self._executor
        granted = Counter[object]()
        claiming_windows = list[ShardWindow]()
        # The slots that the windows before the current one want.
        calls_ahead = 0
        lane_slots = executor.slots.slots(lane)
        for window in executor.preemption.waiting(lane, self._table.now_us):
            verdict = self._parking.admit(window)
            calls = self._slots_wanted(window, lane, verdict.rows, granted) if verdict.rows else 0
            if not calls:
                continue
            victims, enough = executor.preemption.victims(lane, window, calls_ahead, calls, self._table.now_us)
            for ref in victims:
                self._interrupt(lane, ref)
            # A killed process takes time to end. Until then, keep what it frees for this window.
            if victims and executor.kinds[lane] != "async":
                claiming_windows.append(window)
                if window.shard.concurrency_key:
                    self._parking.promised[window.shard.concurrency_key] = victims, window.shard.id
            calls_ahead += calls
            if not enough or calls_ahead >= lane_slots or executor.slots.room(lane, window.shard.priority_class) > 0:
                # The windows behind this one would not get the next slot.
                break
        if self._limiters.any:
            # A killed process frees its capacity later. Without a claim, another task could take it first.
            for window in claiming_windows:
                self._arbiter.claim(window, self._table.now_us)

    def displace(self) -> list[str]:
        """Preempt processes that hold limit capacity needed by a task of a higher class. Return their lanes."""
        preemption = self._executor.preemption
        now_us = self._table.now_us
        if not preemption.any:
            return []
        displaced = preemption.displaced(now_us, self._pauses.allows_window)
        if displaced is None:
            self._warn_of_coroutines()
            return []
        window, victims = displaced
        self._arbiter.claim(window, now_us)
        for lane, ref in victims:
            self._interrupt(lane, ref)
        # A victim that started in this step has already released its capacity and its slot.
        self._arbiter.needs_wake = True
        return [lane for lane, _ in victims]

    def _warn_of_coroutines(self) -> None:
        """Warn, once for each lane, when a preemptible coroutine keeps a resource from a task of a higher class."""
        preemption = self._executor.preemption
        holders = [call for call in preemption.coroutines_with_resources() if call.lane not in self._warned_lanes]
        for window in preemption.first_waiters(holders, self._pauses.allows_window):
            for call in preemption.coroutines_blocking(window, self._table.now_us):
                if call.lane not in self._warned_lanes:
                    self._warned_lanes.add(call.lane)
                    self._table.warn(
                        KEEPS_RESOURCES, handler=call.shard.handler, lane=call.lane, waiting=window.shard.handler
                    )

    def _slots_wanted(self, window: ShardWindow, lane: str, rows: int, granted: Counter[object]) -> int:
        """Return how many slots a window could use now, if the filters allow it `rows` tasks.

        `granted` accumulates what earlier windows were granted: calls by limiter, and tasks by concurrency key.
        """
        executor = self._executor
        shard = window.shard
        head = window.head()
        key = window.shard.concurrency_key
        if head is None:
            return 0
        spec = executor.handlers[shard.handler]
        limiters = self._limiters.of(shard, lane)
        options = executor.options(head, shard.handler)
        batch_size = spec.batch_size
        for limiter in limiters:
            rows = min(rows, batch_size * (limiter.rows(options, self._table.now_us) - granted[limiter]))
        if key:
            room = executor.slots.key_room(key, options.concurrency_limit)
            rows = min(rows, room - granted[key])
            self._parking.has_new_waiter |= room <= 0
        if min(batch_size, rows) > 1 and self._parking.waits_for_rows(window, min(batch_size, rows), spec.max_wait_us):
            return 0
        rows = window.ready(max(0, min(rows, batch_size * executor.slots.slots(lane))))
        calls = -(-rows // batch_size)  # rounded up
        granted.update(dict.fromkeys(limiters, calls))
        granted[key] += rows
        return calls

    def _interrupt(self, lane: str, ref: tuple[int, int]) -> None:
        """Ask a coroutine to suspend at its next checkpoint, or kill a process call and requeue its task."""
        table = self._table
        executor = self._executor
        reservation = executor.slots.reservation(ref)
        task_id, fence = ref
        task = table.tasks.get(task_id)
        if reservation is None or reservation.yield_state is None:
            return
        # Mark even a cancelled call that is still running, so that it is not chosen again.
        reservation.yield_state.asked_us = table.now_us
        if executor.kinds[lane] == "async":
            if table.tasks_of_call(ref):
                table.effects.preempts.append(AttemptRef(*ref))
            return
        if task is None or task.fence != fence or task.state != State.RUNNING:
            return
        # The attempt does not count, and the task keeps its sort key.
        task.body.attempts -= 1
        table.cancel_attempt(task)
        table.move(task, State.READY, GAVE_WAY, fence=True)
        executor.offer(task, table.shards[task.shard])

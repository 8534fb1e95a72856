"""Isolation of suspects: tasks that were running during several crashes of their leader and may be the cause."""

from collections.abc import Callable
from typing import Final

from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.retry import SUSPECT_DEATHS
from wsaios.kernel.tasks.task import Flag, Shard, Task, keyed, lane_of
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import SUSPENDED, Ref
from wsaios.scheduler.core.dispatch.oversized import OversizedTasks
from wsaios.scheduler.core.state.task_table import TaskTable

TRIAL_US: Final = 30_000_000
"""The trial period: how long a suspect runs while no other task starts.

If there is no crash, it stops being a suspect.
"""


class Quarantine:
    """Runs suspects, starting nothing else, until each has finished or has run for `TRIAL_US`.

    The first suspect runs alone. While the process survives, each group is twice as large as the last. A crash during a
    group counts against none of its members, and the next process starts again with one. This quickly finds the task
    that causes the crashes, and needs only ten groups for a thousand harmless tasks. A task that has crashed the leader
    while running alone always runs alone afterwards.

    `body.deaths` counts the crashes during a task's attempts. At `SUSPECT_DEATHS` it becomes a suspect, and from then
    on only a crash while it runs alone adds to the count. Exits during a requested shutdown do not count. A suspect
    that times out in its trial loses no attempt, because it may have waited for work that could not start.

    Attributes:
        group: The attempts of the suspects that are on trial.
        again_us: When `run` has to be called again, if no event arrives.
    """

    def __init__(
        self,
        table: TaskTable,
        oversized: OversizedTasks,
        start: Callable[[Task, str, Shard], None],
        resume: Callable[[Ref], None],
        allows: Callable[[Shard, str], bool],
    ) -> None:
        """Create the quarantine.

        `start` and `resume` give a task or a suspended call a slot. `allows` returns whether pauses and restrictions
        let a shard's tasks start in a lane.
        """
        self._table = table
        self._executor = table.executor
        self._oversized = oversized
        self._start = start
        self._resume = resume
        self._allows = allows
        self._group_size = 1
        self._began_us: int | None = None
        # The suspects that have released their slots to wait for other tasks, and when the trial of each ends.
        self._awaiting_other_work: dict[Ref, int] = {}
        self.group: list[Ref] = []
        self.again_us: int | None = None

    def run(self, *, held: bool) -> int:
        """Start the next group unless `held`. Return the id of the task that all others wait for, or 0."""
        self.again_us = None
        if self._began_us is None:
            self._began_us = self._table.now_us
        if held or not (self._awaiting_other_work or self.group or self._executor.suspects):
            return 0
        for ref, until_us in list(self._awaiting_other_work.items()):
            if not self._table.tasks_of_call(ref) or not self._wake_at(until_us):
                self._clear_suspicion(ref)
                del self._awaiting_other_work[ref]
        self.group = [ref for ref in self.group if self._on_trial(ref)]
        if self.group:
            first_task_id, _ = self.group[0]
            return first_task_id
        return self._start_group() if self._executor.suspects else 0

    def _on_trial(self, ref: Ref) -> bool:
        """Return whether a member of the group still keeps other tasks from starting."""
        reservation = self._executor.slots.reservation(ref)
        if reservation is None:
            return False
        if reservation.released_for & ~SUSPENDED:
            # It released its slot, so let the work that it awaits start. It gets a full trial period from now.
            self._awaiting_other_work[ref] = self._table.now_us + TRIAL_US
            self._wake_at(self._awaiting_other_work[ref])
            return False
        if reservation.released_for:
            # It is only suspended. Nothing else may start during its trial, so give it its slot back.
            self._resume(ref)
        if self._is_recent(reservation):
            return True
        self._clear_suspicion(ref)
        return False

    def _clear_suspicion(self, ref: Ref) -> None:
        """Reset the crash count of a call's tasks, because the process has survived their trial."""
        for task in self._table.tasks_of_call(ref):
            task.body.deaths = 0
            self._table.touch(task)

    def _start_group(self) -> int:
        """Start the next group, or wait for recently started calls that could themselves cause a crash."""
        slots = self._executor.slots
        recent_calls = [
            reservation
            for ref in slots
            if (reservation := slots.reservation(ref)) and not reservation.released_for and self._is_recent(reservation)
        ]
        for task in list(self._executor.suspects.values()):
            must_run_alone = task.body.deaths > SUSPECT_DEATHS
            lane = None if must_run_alone and (self.group or self._awaiting_other_work) else self._lane_of(task)
            if lane is None or self._pause_if_oversized(task, lane):
                continue
            if not self._has_waited_enough(task) or not self._fits(task, lane, recent_calls):
                continue
            if recent_calls:
                return task.id
            self._start_suspect(task, lane)
            if must_run_alone or len(self.group) >= self._group_size:
                break
        if not self.group:
            return 0
        self._note_group()
        first, _ = self.group[0]
        self._group_size = max(self._group_size, 2 * len(self.group))
        why = "running tasks in quarantine: they were in flight during several crashes of the leader"
        self._table.warn(why, first=encode(first), tasks=len(self.group))
        return first

    def _note_group(self) -> None:
        """Flag the suspects that are not running alone, so that the next leader does not blame them for a crash."""
        for ref in (*self.group, *self._awaiting_other_work):
            together = len(self.group) > 1 or ref in self._awaiting_other_work
            for task in self._table.tasks_of_call(ref):
                task.body.flags = task.body.flags | Flag.GROUPED if together else task.body.flags & ~Flag.GROUPED
                self._table.touch(task)

    def _is_recent(self, reservation: Reservation) -> bool:
        """Return whether a call has run for less than the trial period, and if so, set a timer for its end."""
        now_us = self._table.now_us
        return self._wake_at(now_us + TRIAL_US - reservation.ran(now_us, None))

    def alone_us(self, task: Task) -> int | None:
        """Return the earliest start of a task that has crashed the leader while running alone.

        Return None for any other task, or if that time has passed.

        The process must first survive a trial period without the task, because the program itself may be the cause.
        """
        until_us = (self._began_us or 0) + TRIAL_US
        return until_us if task.body.deaths > SUSPECT_DEATHS and until_us > self._table.now_us else None

    def _has_waited_enough(self, task: Task) -> bool:
        """Return whether a task's `alone_us` has passed, and if not, set a timer for it."""
        until_us = self.alone_us(task)
        return until_us is None or not self._wake_at(until_us)

    def _wake_at(self, until_us: int) -> bool:
        """Return whether `until_us` is in the future, and if so, set a timer for it."""
        if until_us <= self._table.now_us:
            return False
        self.again_us = min(until_us, self.again_us or until_us)
        return True

    def _lane_of(self, task: Task) -> str | None:
        """Return the task's lane, or None if its handler or lane is unknown, without a worker, paused or restricted."""
        shard = self._table.shards[task.shard]
        lane = lane_of(shard, self._executor.handlers)
        known = shard.handler in self._executor.handlers and lane in self._executor.lanes
        return lane if known and self._executor.can_run(lane, shard.handler) and self._allows(shard, lane) else None

    def _pause_if_oversized(self, task: Task, lane: str) -> bool:
        """Pause the task if it needs more than a limit's total capacity, and return whether it does."""
        reason = self._executor.arbiter.why_never(task, self._shard_of(task), lane)
        if reason:
            del self._executor.suspects[task.id]
            self._oversized.pause(task, reason)
        return bool(reason)

    def _fits(self, task: Task, lane: str, recent_calls: list[Reservation]) -> bool:
        """Return whether slots and limits would let the task start once the `recent_calls` calls have ended.

        Those are the running calls that started less than a trial period ago.
        """
        shard = self._shard_of(task)
        slots = self._executor.slots
        now_us = self._table.now_us
        options = self._executor.options(task, shard.handler)
        key = shard.concurrency_key
        if not slots.free(lane) + sum(reservation.lane == lane for reservation in recent_calls):
            return False
        older_calls = [
            reservation
            for ref in slots
            if key and (reservation := slots.reservation(ref)) and reservation not in recent_calls
        ]
        if sum(reservation.key == key for reservation in older_calls) >= options.concurrency_limit:
            return False
        arbiter = self._executor.arbiter
        return not slots.limiters.any or arbiter.fits(shard, lane, options, now_us, after=recent_calls)

    def _start_suspect(self, task: Task, lane: str) -> None:
        del self._executor.suspects[task.id]
        self._start(task, lane, self._shard_of(task))
        self.group.append((task.id, task.fence))
        self._wake_at(self._table.now_us + TRIAL_US)

    def _shard_of(self, task: Task) -> Shard:
        shard = self._table.shards[task.shard]
        return keyed(shard, self._executor.handlers[shard.handler])

"""Transfer of running attempts from a discarded core to its replacement, or from remote workers to a new leader."""

from collections.abc import Iterable, Sequence

from wsaios.kernel.ports.engine import AttemptRef, Ended, Report, Resumed, Returned, Work, WorkerLost
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Task, keyed
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.components.executor.preemption import Preemption
from wsaios.scheduler.components.executor.values import SUSPENDED
from wsaios.scheduler.components.executor.yields import Yields
from wsaios.scheduler.core.state.task_table import TaskTable

Ref = tuple[int, int]
"""An attempt: its task's id and its fence."""


class Handover:
    """The state that a new core inherits when the leader rebuilds its core.

    The workers survive the rebuild, so their attempts keep running under their current fences.

    Attributes:
        alive: Attempts for which no final report has been committed.
        never_sent: Attempts that were scheduled but never sent to the engine.
        sizes: Micro-batch sizes of the attempts whose slots were freed in a commit that failed.
        adopted: The lane and attempts of each call on a worker that has no reservation yet.
        resumed: Suspended attempts whose resumption may not have reached the engine.
        suspended_calls: The discarded executor's records of the calls that can be suspended or preempted.
    """

    def __init__(self) -> None:
        self.alive: set[Ref] = set()
        self.never_sent: set[Ref] = set()
        self.sizes: dict[AttemptRef, int] = {}
        self.resumed: list[Ref] = []
        self.suspended_calls: tuple[Yields, Preemption] | None = None
        self.adopted: list[tuple[str, list[Ref]]] = []

    def adopt(self, lane: str, calls: Sequence[list[Ref]]) -> None:
        """Take over calls that the workers of a remote lane are still running. Call this before the first step.

        Each item of `calls` lists the attempts of one call.
        """
        self.adopted += [(lane, refs) for refs in calls]
        self.alive.update(ref for refs in calls for ref in refs)

    def take(
        self,
        previous: Handover,
        executor: Executor,
        lost_effects: Sequence[Effects],
        unsent: Iterable[Work],
        reports: Iterable[Report],
    ) -> None:
        """Collect the state of the discarded core.

        Args:
            previous: That core's own handover.
            executor: That core's executor.
            lost_effects: Effects that were decided but never carried out.
            unsent: Work that was committed but reached no engine.
            reports: Reports that will be delivered again.
        """
        self.adopted = previous.adopted
        self.suspended_calls = previous.suspended_calls or (executor.yields, executor.preemption)
        unsent_works = [*unsent, *(work for effects in lost_effects for work in effects.works)]
        never_sent = {(attempt.task, attempt.fence) for work in unsent_works for attempt in work.attempts}
        for ref in never_sent:
            executor.slots.leave(ref, None)
        # Until a commit succeeds, it is unknown whether the previous core recorded the attempts that never ran.
        self.never_sent = never_sent | previous.never_sent
        # An overdue call has reported its outcome. If the ledger has lost that, no other will come.
        slots = executor.slots
        unreported = [ref for ref in slots if (call := slots.reservation(ref)) is not None and not call.overdue]
        self.alive = {
            *unreported,
            *previous.alive,
            *(ref for report in reports for ref in _ended_by(report)),
        } - self.never_sent
        self.resumed = [*previous.resumed, *(resumed.ref for effects in lost_effects for resumed in effects.resumes)]
        self.sizes = dict(previous.sizes)
        for effects in lost_effects:
            self.sizes.update(effects.sizes)

    def runs_on(self, task: Task) -> bool:
        """Return whether the task's attempt is still running or its final report is still to be applied."""
        return (task.id, task.fence) in self.alive

    def settle(self, table: TaskTable) -> None:
        """Cancel obsolete attempts and requeue suspended calls. Call this once the running tasks are loaded."""
        executor = table.executor
        effects = table.effects
        self._reserve_adopted_calls(table)
        table.inherited_attempts.update(self.alive, executor.slots)
        for ref in [*executor.slots]:
            task_id, fence = ref
            task = table.tasks.get(task_id)
            reservation = executor.slots.reservation(ref)
            if task is None or task.state != State.RUNNING or task.fence != fence:
                effects.cancels.append(AttemptRef(*ref))
                if reservation is not None and reservation.released_for & SUSPENDED and not table.tasks_of_call(ref):
                    # Resume it, so that it does not stay suspended forever if the engine misses the cancellation.
                    self.resumed.append(reservation.refs[0])
        for ref in dict.fromkeys(self.resumed):
            effects.resumes.append(Resumed(AttemptRef(*ref), executor.yields.resume(ref, table.now_us)))
        if self.suspended_calls is not None:
            yields, preemption = self.suspended_calls
            executor.yields.inherit(yields)
            executor.preemption.inherit(preemption)
        self.alive = set()
        self.resumed = []
        self.suspended_calls = None

    def _reserve_adopted_calls(self, table: TaskTable) -> None:
        """Reserve a slot for each call that a remote worker still runs, and cancel its obsolete attempts."""
        executor = table.executor
        adopted = self.adopted
        self.adopted = []
        for lane, refs in adopted:
            for task_id, fence in refs:
                if (task := table.tasks.get(task_id)) is None or task.fence != fence:
                    table.order_queues.adopt_call((task_id, fence))
                    table.effects.cancels.append(AttemptRef(task_id, fence))
            first_task = next((table.tasks[task_id] for task_id, _ in refs if task_id in table.tasks), None)
            if first_task is None:
                continue
            shard = table.shards[first_task.shard]
            spec = executor.handlers.get(shard.handler)
            options = executor.options(first_task, shard.handler)
            executor.slots.take(lane, shard if spec is None else keyed(shard, spec), refs, options, table.now_us)

    def landed(self) -> None:
        """Forget the attempts that never ran, now that a durable commit has recorded them."""
        if self.never_sent and not self.alive:
            self.never_sent = set()


def _ended_by(report: Report) -> list[Ref]:
    """Return the attempts that a report ends."""
    if isinstance(report, WorkerLost):
        return [*report.held]
    return [(report.task, report.fence)] if isinstance(report, Ended | Returned) else []

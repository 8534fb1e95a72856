"""Trigger firing: applies each trigger's overlap policy and tracks when the work that it started finishes."""

import weakref
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import msgspec

from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.workflows.trigger import EmittedEvent, Occurrence, PendingFiring, StartWorkflow, scheduled_key
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_finished
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.triggers.gaps import Gaps
from wsaios.scheduler.core.triggers.history import History, is_scheduled
from wsaios.scheduler.core.triggers.launch import Launcher
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry
from wsaios.scheduler.core.triggers.skips import Skips
from wsaios.scheduler.core.workflows.event_matching import STEP_BUDGET
from wsaios.scheduler.core.workflows.run_quotas import RETRY_US, NoRoom

MAX_QUEUED_FIRINGS: Final = 1000
MAX_QUEUED_BYTES: Final = 64 << 20
"""The maximum total size of the events in the queued firings of one tenant's triggers."""
_MAX_BEHIND_BACKFILL: Final = 100
_COST_PER_FIRING: Final = 2000
"""What each firing of a tenant's trigger takes from that tenant's budget, in expression cost units."""
_BATCH: Final = "batch"
_RUN: Final = "run"


class Firing:
    """Fires triggers. The work that a trigger started last is `live` until its outcome is in the current commit.

    The `owner` of a trigger's spec is the tenant that declared it over the network. Only such triggers are subject to
    quotas and budgets.
    """

    def __init__(
        self,
        table: TaskTable,
        registry: TriggerRegistry,
        launcher: Launcher,
        control: TaskControl,
        history: History,
        gaps: Gaps,
    ) -> None:
        self._table = table
        self._registry = registry
        self._launcher = launcher
        self._control = control
        self._history = history
        self._gaps = gaps
        self._skips = Skips(table, registry, launcher.runs)
        # By id, the unfinished work that triggers have started, with the name of its trigger.
        self._tasks: dict[int, str] = {}
        self._batches: dict[int, str] = {}
        self._runs: dict[int, str] = {}
        # The effects of the commit under construction, and how many of their finished tasks and runs were processed.
        self._effects: Callable[[], object] = lambda: None  # weak, since effects hold results
        self._tasks_seen = self._runs_seen = 0
        self._last_position = 0
        # What each tenant's firings have cost in this core step, and the names of the triggers whose firings wait.
        self._cost_by_tenant: Counter[str] = Counter()
        self._postponed: dict[str, None] = {}
        self._tasks_needed: dict[str, int] = {}
        """The rows of each trigger's next firing, if they have been found not to fit into its tenant's quota yet."""
        self.retry_us: int | None = None
        """When `resume` should try the postponed firings again; None if there are none."""

    def recover(self) -> None:
        """Resume tracking the work that triggers started, and repeat the cancellations that had not completed."""
        for trigger in self._registry:
            status = trigger.status
            name = trigger.spec.name
            if trigger.waiting:
                self._last_position = max(self._last_position, trigger.waiting[-1].place)
            if status.live and status.last.startswith(_RUN):
                status.live = self._launcher.runs.is_unfinished(decode(status.last, _RUN))
                if not status.live:
                    status.skipping = None
                self._registry.touch(trigger)
            if status.live:
                self._track(trigger)
            # `leaving` has the tasks that a newer firing has replaced, and whose cancellation has not been committed.
            for task_id in status.leaving:
                self._tasks[task_id] = name
                self._table.lineages.replaced.add(encode(task_id))
                self._control.act(Act(None, "cancel", Scope("task", task_id), _replacement_reason(name)))
            # A leader that cannot fire triggers may have recorded a completion without starting the next firing.
            self.start_queued(trigger)
        unverified = tuple(sorted(self._tasks.keys() - self._table.tasks.keys()))
        if unverified:
            # The leader that finished a task also updates its trigger, but verify that: a trigger that waits for a
            # finished task would wait forever.
            self._table.ask(ById(unverified), partial(self._tasks_verified, unverified))

    def watch(self) -> None:
        """Track the completion of started work without firing anything."""
        for trigger in self._registry:
            self._history.load(trigger)
            if trigger.status.live:
                self._track(trigger)
            self._tasks.update(dict.fromkeys(trigger.status.leaving, trigger.spec.name))

    def fire(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> None:
        """Start the trigger's target, or queue or skip the firing according to the overlap policy."""
        status = trigger.status
        overlap = trigger.spec.overlap
        self._registry.touch(trigger)
        if status.paused or trigger.compiled is None:
            status.skipped += 1
        elif _is_delayed_by_backfill(trigger, occurrence):
            self._queue_firing(trigger, msgspec.structs.replace(occurrence, backfill_role="delayed"))
            self._let_regular_firings_pass(trigger)
        elif overlap == "skip" and (status.live or trigger.waiting):
            self._skip(trigger, occurrence)
        elif (
            # The last condition starts the firing, if none of the others makes it wait.
            trigger.waiting
            or (overlap == "queue" and status.live)
            or not self._launcher.ready(trigger.compiled.ready)
            or self._postpones(trigger)
            or not self._start(trigger, occurrence)
        ):
            self._queue_firing(trigger, occurrence)

    def queue_backfill(self, trigger: RegisteredTrigger, times_us: Iterable[int], backfill_id: int) -> None:
        """Queue a firing for each of these past times."""
        for at_us in times_us:
            key = f"{scheduled_key(trigger.spec.name, at_us)}!{backfill_id}"
            self._push(trigger, Occurrence(at_us, key, backfill_role="past"))

    def resume(self) -> bool:
        """Reset each tenant's budget for this core step, and retry the postponed firings if they are due.

        Return whether any of them started.
        """
        self._cost_by_tenant.clear()
        if self.retry_us is None or self._table.now_us < self.retry_us:
            return False
        names = self._postponed
        self._postponed = {}
        self.retry_us = None
        started = [self.start_queued(trigger) for trigger in map(self._registry.get, names) if trigger is not None]
        return any(started)

    def _postpones(self, trigger: RegisteredTrigger) -> bool:
        """Return whether a firing of a tenant's trigger must wait, and if so, schedule another try.

        It waits if the tenant's quota has no room, or if the tenant's firings have used up their budget for this core
        step.
        """
        owner = trigger.spec.owner
        quotas = self._table.quotas
        if not owner:
            return False
        tenant = trigger.spec.start.options.get("tenant") or owner
        tasks = self._tasks_needed.get(trigger.spec.name, 1)
        runs = int(isinstance(trigger.spec.start, StartWorkflow))
        if self._cost_by_tenant[owner] < STEP_BUDGET and (quotas is None or quotas.has_room(tenant, tasks, runs)):
            return False
        self._postpone(trigger)
        return True

    def _postpone(self, trigger: RegisteredTrigger) -> None:
        self._postponed[trigger.spec.name] = None
        self.retry_us = self.retry_us or self._table.now_us + RETRY_US

    def check_room(self, triggers: list[RegisteredTrigger], event: EmittedEvent) -> None:
        """Reject an event if the queue of pending firings is full for one of the triggers, or for their tenant.

        Raises:
            NotPossible: The queue is full. The message names the trigger.
        """
        active = [trigger for trigger in triggers if not trigger.status.paused]
        if full := [trigger for trigger in active if len(trigger.waiting) >= MAX_QUEUED_FIRINGS]:
            hint = f"{MAX_QUEUED_FIRINGS} firings are already queued; emit again later, or pause or remove the trigger"
            raise NotPossible("deliver the event to", f"trigger {full[0].spec.name!r}", "full", hint)
        if tenant_specs := [trigger.spec for trigger in active if trigger.spec.owner]:
            tenant = tenant_specs[0].owner
            queued_bytes = sum(other.waiting_bytes for other in self._registry if other.spec.owner == tenant)
            if queued_bytes + len(tenant_specs) * len(msgspec.json.encode(event.data)) > MAX_QUEUED_BYTES:
                hint = f"a tenant's triggers may hold {MAX_QUEUED_BYTES >> 20} MiB of events; emit less data, or later"
                raise NotPossible("deliver the event to", f"trigger {tenant_specs[0].name!r}", "full", hint)

    def forget(self, trigger: RegisteredTrigger) -> None:
        """Stop tracking a removed trigger. The work that it started continues."""
        name = trigger.spec.name
        self._history.forget(trigger)
        self._tasks_needed.pop(name, None)
        for tracked in (self._tasks, self._batches, self._runs):
            for work_id in [work_id for work_id, trigger_name in tracked.items() if trigger_name == name]:
                del tracked[work_id]

    def process_finished(self) -> bool:
        """Process the work that finished since the last call. Return whether a queued firing started as a result."""
        effects = self._table.effects
        started = False
        if effects is not self._effects():
            self._effects = weakref.ref(effects)
            self._tasks_seen = 0
            self._runs_seen = 0
        closed = effects.closed[self._tasks_seen :]
        self._tasks_seen = len(effects.closed)
        self._history.note_tasks(closed)
        for end in closed if self._tasks else ():
            name = self._tasks.pop(end.outcome.id, None)
            if name is not None:
                started = self._work_finished(name, end.outcome.id, encode(end.outcome.id)) or started
        self._history.note_batches()
        if self._batches:
            for batch_id, name in list(self._batches.items()):
                batch = self._table.batches.get(batch_id)
                if batch is None or is_finished(batch):
                    del self._batches[batch_id]
                    started = self._work_finished(name, batch_id, encode(batch_id, _BATCH)) or started
        ended = effects.runs[self._runs_seen :]
        self._runs_seen = len(effects.runs)
        self._history.note_runs(ended)
        for run in ended:
            name = self._runs.pop(run.id, None)
            if name is not None:
                started = self._work_finished(name, run.id, encode(run.id, _RUN)) or started
        return started

    def start_queued(self, trigger: RegisteredTrigger) -> bool:
        """Start the trigger's queued firings, oldest first, while nothing blocks them. Return whether any started."""
        before = len(trigger.waiting)
        while trigger.waiting and self._may_start_queued(trigger) and self._start(trigger, trigger.waiting[0].moment):
            self._registry.pop(trigger)
        return len(trigger.waiting) < before

    def _may_start_queued(self, trigger: RegisteredTrigger) -> bool:
        """Return whether a queued firing of the trigger may start."""
        if trigger.status.paused or trigger.compiled is None or not self._launcher.ready(trigger.compiled.ready):
            return False
        return (not trigger.status.live or _next_may_overlap(trigger)) and not self._postpones(trigger)

    def _work_finished(self, name: str, work_id: int, encoded_id: str) -> bool:
        """Note that work of the trigger `name` has finished. Return whether a queued firing started as a result."""
        trigger = self._registry.named(name)
        status = trigger.status
        self._registry.touch(trigger)
        if work_id in status.leaving:
            status.leaving.remove(work_id)
        if status.last == encoded_id:
            status.live = False
            self._skips.finished(status)
        return self.start_queued(trigger)

    def _queue_firing(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> None:
        # Never drop the firing of an event: by this point the event is acknowledged, or will be.
        if len(trigger.waiting) - trigger.backfill_waiting >= MAX_QUEUED_FIRINGS and occurrence.event is None:
            self._skip(trigger, occurrence)
            return
        self._push(trigger, occurrence)
        self._skips.queued(trigger, occurrence)

    def _let_regular_firings_pass(self, trigger: RegisteredTrigger) -> None:
        """Move a long backfill to the end of the queue, before the regular firings behind it fill that queue.

        This only helps if they may overlap. Otherwise they would run no faster than the backfill does.
        """
        regular_count = len(trigger.waiting) - trigger.backfill_waiting
        if trigger.spec.overlap != "allow" or regular_count < _MAX_BEHIND_BACKFILL:
            return
        if trigger.waiting[0].moment.backfill_role == "past":
            for occurrence in self._registry.drop_backfill(trigger):
                self._push(trigger, occurrence)

    def _push(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> None:
        self._last_position += 1
        self._registry.push(trigger, PendingFiring(trigger.spec.name, self._last_position, occurrence))

    def _skip(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> None:
        self._skips.skipped(trigger)
        if is_scheduled(trigger, occurrence):
            self._gaps.skipped(trigger, occurrence.at_us)

    def _start(self, trigger: RegisteredTrigger, occurrence: Occurrence) -> bool:
        """Start the target of one firing. Return False if it must wait for room in its tenant's quota."""
        assert trigger.compiled is not None
        name = trigger.spec.name
        budget = self._registry.budget(trigger)
        try:
            started, fault = self._launcher.start(trigger.compiled.ready, occurrence, trigger.spec, budget)
        except NoRoom as no_room:
            self._tasks_needed[name] = no_room.tasks
            self._postpone(trigger)
            return False
        finally:
            if budget is not None:
                self._cost_by_tenant[trigger.spec.owner] += _COST_PER_FIRING + budget.spent
        self._tasks_needed.pop(name, None)
        self._record(trigger, occurrence, started, fault)
        return True

    def _record(self, trigger: RegisteredTrigger, occurrence: Occurrence, started: str, fault: str) -> None:
        """Update the trigger's status after a firing, and track the work that it started."""
        status = trigger.status
        if not started:
            status.skipped += 1
            status.fault = fault
            self._registry.touch(trigger)
            self._table.warn("a trigger has nothing to start", trigger=trigger.spec.name, reason=fault)
            if is_scheduled(trigger, occurrence):
                self._gaps.skipped(trigger, occurrence.at_us)
            return
        if status.live and trigger.spec.overlap == "cancel_running":
            self._cancel_last_work(trigger)
        elif status.live:
            self._untrack(status.last)
        previous_work = status.last
        status.fired += 1
        status.last = started
        status.latest_us = max(status.latest_us, occurrence.at_us)
        status.last_us = occurrence.at_us
        status.last_role = occurrence.backfill_role
        status.live = True
        self._history.started(trigger, occurrence, previous_work)
        self._skips.started(status)
        status.fault = fault
        self._registry.touch(trigger)
        self._track(trigger)
        if fault:
            self._table.warn("a trigger's target cannot run", trigger=trigger.spec.name, id=started, reason=fault)

    def _tasks_verified(self, unverified: tuple[int, ...], answer: QueryResult) -> None:
        """Note the end of those of the recovered tasks that the ledger no longer has as unfinished."""
        unfinished = {task.id for task in self._table.adopt(answer.tasks)}
        for task_id in unverified:
            if task_id not in unfinished and (name := self._tasks.pop(task_id, None)) is not None:
                self._work_finished(name, task_id, encode(task_id))

    def _track(self, trigger: RegisteredTrigger) -> None:
        """Track the completion of the work that the trigger started last."""
        last = trigger.status.last
        name = trigger.spec.name
        tracked, work_id = self._tracker(last)
        tracked[work_id] = name

    def _untrack(self, last: str) -> None:
        """Stop tracking work that is no longer the trigger's latest."""
        tracked, work_id = self._tracker(last)
        tracked.pop(work_id, None)

    def _tracker(self, last: str) -> tuple[dict[int, str], int]:
        """Return the tracking map (runs, batches or tasks) for an encoded id, and the numeric id."""
        if last.startswith(_RUN):
            return self._runs, decode(last, _RUN)
        return (self._batches, decode(last, _BATCH)) if last.startswith(_BATCH) else (self._tasks, decode(last))

    def _cancel_last_work(self, trigger: RegisteredTrigger) -> None:
        """Cancel the work that the trigger started last."""
        status = trigger.status
        reason = _replacement_reason(trigger.spec.name)
        self._table.lineages.replaced.add(status.last)
        status.live = False
        if status.last.startswith(_RUN):
            # This commit records the cancellation in the run's row, so the trigger need not remember it.
            self._untrack(status.last)
            self._launcher.runs.cancel(decode(status.last, _RUN), reason)
            return
        if status.last.startswith(_BATCH):
            # A sweep is stored as a fact until it completes, so the trigger need not remember it.
            self._untrack(status.last)
            self._control.act(Act(None, "cancel", Scope("batch", decode(status.last, _BATCH)), reason))
            return
        task_id = decode(status.last)
        self._control.act(Act(None, "cancel", Scope("task", task_id), reason))
        if task_id in self._table.ended_now:
            self._untrack(status.last)
        else:
            # The task is not in memory, so a later commit cancels it.
            status.leaving.append(task_id)


def _is_delayed_by_backfill(trigger: RegisteredTrigger, occurrence: Occurrence) -> bool:
    """Return whether a regular firing must queue behind a backfill, or behind the firings that one has delayed."""
    status = trigger.status
    running_role = status.last_role if status.live else ""
    if trigger.backfill_waiting or running_role == "past":
        return True
    latest_role = trigger.waiting[-1].moment.backfill_role if trigger.waiting else running_role
    if latest_role != "delayed" or trigger.cron is None or trigger.spec.overlap == "allow":
        return False
    # Work that is slower than its schedule would never empty the queue, so its overlap policy applies again.
    next_us = trigger.cron.after(occurrence.at_us)
    running_us = occurrence.at_us - status.started_us if status.live else 0
    return next_us is None or max(status.usual_us, running_us) < next_us - occurrence.at_us


def _next_may_overlap(trigger: RegisteredTrigger) -> bool:
    """Return whether the oldest queued firing may start before the trigger's last work has finished."""
    role = trigger.waiting[0].moment.backfill_role
    if "past" in {role, trigger.status.last_role}:
        return False
    return trigger.spec.overlap == "allow" or (trigger.spec.overlap == "cancel_running" and role != "delayed")


def _replacement_reason(name: str) -> str:
    return f"replaced by a newer firing of trigger {name}"

"""Explains what a durable function waits for, and which cap holds up the work around a task."""

from wsaios.kernel.batches.batch_definition import stop_of
from wsaios.kernel.costs.accounts import lineage_in
from wsaios.kernel.ids import encode
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Flag, Task
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.durable.functions import describe
from wsaios.scheduler.service.inspection.explain import Blocker, missing_handler_or_lane


def waits_of(core: Core | None, task: Task) -> Blocker | None:
    """Return what a durable function waits for, suspended or not; None for other tasks."""
    durable = task.body.durable
    if durable is not None and task.state == State.PENDING and durable.waits:
        waits = durable.waits
        detail = durable.waiting
    elif core is not None and task.state == State.RUNNING and (watchers := core.functions.watchers.of(task.id)):
        waits = [watcher.requests[0].wait for watcher in watchers.values()]
        detail = describe(list(watchers.values()))
    else:
        return None
    kinds = {wait.kind for wait in waits}
    if "wait_for" in kinds:
        kind = "event"
    elif kinds == {"sleep"}:
        kind = "time"
    else:
        kind = "child"
    for wait in waits:
        if core is not None and wait.kind in {"call", "call_many"}:
            spec = core.executor.handlers.get(wait.subject)
            missing = missing_handler_or_lane(core, wait.subject, "" if spec is None else spec.lane)
            if missing is not None:
                return Blocker(kind, f"{detail}; {missing.detail}", missing.cause)
    return Blocker(kind, detail)


def stop_near(core: Core, task: Task) -> str:
    """Return why a task's run, or a run or batch that the task has started, has paused by itself; else ""."""
    accounts = core.runs.accounts
    name = encode(task.id)
    for run in accounts.stopped:
        terms = accounts.by_run[run]
        if task.body.step is not None and task.body.step[0] == run:
            return terms.stop
        if name in terms.lineage.above:
            return f"it has started {encode(run, 'run')}, which is paused: {terms.stop}"
    if task.body.flags & Flag.STARTED_WORK:
        for batch in core.table.batches.values():
            is_paused = f"batch:{batch.id}" in core.table.paused and "started_by" in batch.meta
            if is_paused and name in lineage_in(batch.meta).above and (stop := stop_of(batch.meta)) is not None:
                return f"it has started {encode(batch.id, 'batch')}, which is paused: {stop}"
    return ""

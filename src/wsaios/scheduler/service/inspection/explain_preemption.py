"""Explain that a running job has been preempted so often that urgent work now waits for its end."""

from typing import Final

from msgspec.structs import replace

from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import Why
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Shard, Task
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch.starter import MAX_PREEMPTIONS, has_used_preemptions

_RULE: Final = f"has been preempted {MAX_PREEMPTIONS} times, and may not be preempted again"


def with_preemption_limit(core: Core, why: Why, task: Task, shard: Shard, lane: str) -> Why:
    """Add the rule to the explanation of such a job, and of a task that waits for one."""
    if task.state == State.RUNNING and has_used_preemptions(task):
        return replace(why, detail=f"{why.detail}; it {_RULE}")
    call = core.executor.slots.reservation((task.id, task.fence))
    # A prefetched call counts as running while it waits for a worker.
    needs_slot = why.waits_for in {"slot", "order"} or (call is not None and call.prefetched)
    if (needs_slot or why.limit) and (job := _job_in_the_way(core, shard, lane if needs_slot else "", why.limit)):
        # The estimate counts on calls of ordinary length.
        return replace(why, detail=f"{why.detail}; {encode(job)} {_RULE}", starts_in_s=None)
    return why


def _job_in_the_way(core: Core, shard: Shard, lane: str, limit: str) -> int | None:
    """Return such a job of a lower class that holds a slot of this lane, or a part of this limit."""
    slots = core.executor.slots
    for task_id, fence in slots:
        call = slots.reservation((task_id, fence))
        job = core.table.tasks.get(task_id)
        if call is None or job is None or job.fence != fence or call.shard.priority_class >= shard.priority_class:
            continue
        holds_limit = any(limiter.name == limit for limiter in slots.limiters.of(call.shard, call.lane))
        if (call.lane == lane or holds_limit) and has_used_preemptions(job):
            return task_id
    return None

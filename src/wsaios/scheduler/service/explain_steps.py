"""Explains what a durable function waits for."""

from wsaios.kernel.states import State
from wsaios.kernel.task import Task
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.durable.functions import describe
from wsaios.scheduler.service.explain import Blocker, absent


def waits_of(core: Core | None, task: Task) -> Blocker | None:
    """Return what a durable function waits for, suspended or not; None for other tasks."""
    durable = task.body.durable
    if durable is not None and task.state == State.PENDING and durable.waits:
        waits, detail = durable.waits, durable.waiting
    elif core is not None and task.state == State.RUNNING and (watchers := core.functions.watchers.of(task.id)):
        waits, detail = [each.requests[0].wait for each in watchers.values()], describe(list(watchers.values()))
    else:
        return None
    kinds = {wait.kind for wait in waits}
    kind = "event" if "wait_for" in kinds else "time" if kinds == {"sleep"} else "child"
    for wait in waits:
        if core is not None and wait.kind in {"call", "call_many"}:
            spec = core.executor.handlers.get(wait.subject)
            missing = absent(core, wait.subject, "" if spec is None else spec.lane)
            if missing is not None:
                return Blocker(kind, f"{detail}; {missing.detail}", missing.cause)
    return Blocker(kind, detail)

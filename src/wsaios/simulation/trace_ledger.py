"""Build a trace from a ledger's finished tasks: their arrivals, run times and limits."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from wsaios.kernel.message import joined, option
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.kernel.ports.ledger import FactOf, Reads, TaskView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import EACH, SCOPES, Limit
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, PRIORITY_CLASSES, Entry
from wsaios.scheduler.core.dispatch.limits import LIMITS
from wsaios.scheduler.core.dispatch.priorities.reorder import ORDER
from wsaios.scheduler.core.state.task_table import PASSED_ON
from wsaios.simulation.trace import Trace, TraceJob

_PAGE: Final = 1000
_STATES: Final = (State.SUCCEEDED, State.FAILED, State.CANCELLED, State.EXPIRED, State.LOST)
IN_CODE: Final = (
    "lane and handler settings made in code, which the ledger does not store: slots, limits, costs, micro-batches, "
    "and each handler's lane; set them with "
    + joined(", ", map(option, ("slots", "reserve", "limit", "batch_size")))
    + " and "
    + option("lane")
)
PARENTS: Final = "dependencies: a task that depended on others can start at the time it became ready in the recording"
CHECKPOINTS: Final = "the positions of checkpoints in handlers: every call yields as soon as its quantum is used up"
KEYS_IN_CODE: Final = (
    "concurrency limits per key that handlers set in code: each key allows one call at a time, unless "
    + option("limit", "NUMBER", key="key:NAME")
    + " overrides that"
)


def ledger_trace(reads: Reads, name: str, lanes: Iterable[str] = ()) -> Trace:
    """Build a trace of every task that ran and finished, in any state.

    A job includes its attempts and the backoffs between them, but not the wait before it first became ready. A task
    that passed through several handlers becomes one call of the last handler, with their combined run time. Callbacks
    are excluded because they run in their own lane.

    The limits and the ordering are the ledger's current ones. `lanes` names the lanes whose limits apply in addition to
    the lanes that tasks name.
    """
    jobs = []
    callbacks = 0
    linked = False
    for view in _views(reads):
        if view.shard.handler == CALLBACK_HANDLER:
            callbacks += 1
        elif (job := _job(view, _history(reads, view))) is not None:
            jobs.append(job)
            linked = linked or view.row.body.depth > 0
    left_out = [IN_CODE]
    limits = list(_limits(reads, jobs, lanes))
    if any(job.key and (job.options is None or job.options.concurrency_limit is None) for job in jobs):
        left_out.append(KEYS_IN_CODE)
    if linked:
        left_out.append(PARENTS)
    if callbacks:
        left_out.append(f"callbacks ({callbacks:,}), which run in their own lane")
    learning = [limit.on for limit in limits if limit.learn is not None]
    if learning:
        left_out.append(f"what the adaptive limits for {', '.join(learning)} learned from refusals")
        limits = [msgspec.structs.replace(limit, learn=None) for limit in limits]
    ordering = next((msgspec.convert(value, Ordering) for value in _fact(reads, *ORDER)), Ordering())
    if isinstance(ordering.policy, Mlfq):
        left_out.append(CHECKPOINTS)
    return Trace(name, "ledger", jobs, 0, limits, ordering, left_out)


def _limits(reads: Reads, jobs: Iterable[TraceJob], lanes: Iterable[str]) -> Iterator[Limit]:
    """Yield the stored limits that may have applied to any of the jobs."""
    names = {*(f"{scope}:{EACH}" for scope in SCOPES), *(f"lane:{lane}" for lane in lanes)}
    for job in jobs:
        names |= {f"lane:{job.lane}", f"handler:{job.handler}", f"tenant:{job.tenant}", f"key:{job.key}"}
    for on in sorted(names):
        yield from (msgspec.convert(value, Limit) for value in _fact(reads, LIMITS, on))


def _fact(reads: Reads, component: str, key: str) -> list[Any]:
    return reads.asked(FactOf(component, key)).facts


def _views(reads: Reads) -> Iterator[TaskView]:
    after = 0
    while views := reads.task_list(_STATES, after, _PAGE):
        yield from views
        after = views[-1].row.id


def _history(reads: Reads, view: TaskView) -> list[Entry]:
    """Return a task's full history, including the entries that were spilled out of its row."""
    body = view.row.body
    whole = reads.task_view(view.row.id) if body.spilled else None
    parts = whole.spilled if whole is not None else []
    return [*(entry for part in parts for entry in msgspec.json.decode(part, type=list[Entry])), *body.history]


def _job(view: TaskView, history: list[Entry]) -> TraceJob | None:
    outcome = view.outcome
    shard = view.shard
    if outcome is None:
        return None
    body = outcome.body
    tries, ready_us = _tries(history, outcome.ended_us)
    if not tries:
        return None
    could_us = max(body.accepted_us, ready_us)
    return TraceJob(
        arrival_us=could_us,
        service_us=sum(ran_us for ran_us, _ in tries),
        grade=PRIORITY_CLASSES[shard.priority_class],
        priority=body.priority,
        tenant=shard.tenant,
        deadline_us=body.deadline_us,
        handler=shard.handler,
        lane=shard.lane,
        key=shard.concurrency_key,
        options=body.options,
        depth=body.depth,
        path_us=body.path_us,
        elapsed_us=body.elapsed_us,
        tries=tuple(tries[:-1]),
        before_us=could_us - body.accepted_us,
    )


def _tries(history: list[Entry], ended_us: int) -> tuple[list[tuple[int, int]], int]:
    """Return each attempt's run time and following backoff, and when the task first became ready, in microseconds.

    A call that was returned unstarted, or lost with its worker, does not count as an attempt.
    """
    tries: list[tuple[int, int]] = []
    began: int | None = None
    first_us = passed_us = ready_us = failed_us = 0
    for state, at_us, _, reason in history:
        if state == State.RUNNING:
            began = at_us
            first_us = first_us or at_us
        elif state == State.READY and not first_us:
            ready_us = at_us
        elif state == State.READY and failed_us:
            tries[-1] = tries[-1][0], at_us - failed_us
            failed_us = 0
        if began is not None and PASSED_ON in (reason or ""):
            passed_us += at_us - began
            began = None
        elif began is not None and state == State.RETRYING:
            tries.append((passed_us + at_us - began, 0))
            began = None
            passed_us = 0
            failed_us = at_us
        elif began is not None and state in {State.READY, State.PAUSED}:
            # The call was returned, so the time that follows is not run time.
            began = None
    if began is not None:
        tries.append((passed_us + ended_us - began, 0))
    return tries, ready_us

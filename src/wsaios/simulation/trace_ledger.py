"""A trace from a ledger: what ended in it, when it had come, how long it ran, and the limits that it was under."""

from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from wsaios.kernel.limit import EACH, SCOPES, Limit
from wsaios.kernel.policy import Mlfq, Ordering
from wsaios.kernel.states import State
from wsaios.kernel.task import CALLBACK_HANDLER, GRADES, Entry
from wsaios.ports.ledger import FactOf, Reads, TaskView
from wsaios.scheduler.core.dispatch.limits import LIMITS
from wsaios.scheduler.core.dispatch.reorder import ORDER
from wsaios.scheduler.core.state.task_table import PASSED_ON
from wsaios.simulation.trace import Trace, TraceJob

_PAGE: Final = 1000
_STATES: Final = (State.SUCCEEDED, State.FAILED, State.CANCELLED, State.EXPIRED, State.LOST)
IN_CODE: Final = (
    "what lanes and handlers say of themselves in code, for it is in no ledger: slots, limits, costs, micro-batches, "
    "and which handler runs in which lane; --slots, --reserve, --limit, --batch-size and --lane say it"
)
PARENTS: Final = "dependencies: what waited for other tasks may start from when it was ready in the recorded run"
CHECKPOINTS: Final = "where handlers have checkpoints: here every call yields as soon as its quantum is used up"
KEYS_IN_CODE: Final = (
    "how many calls may run at a time under a concurrency key, where their handler says it in code: it is one, unless "
    "--limit key:NAME=NUMBER says otherwise"
)


def ledger_trace(reads: Reads, name: str, lanes: Iterable[str] = ()) -> Trace:
    """What ran and has ended, however it did: its attempts and the pauses between them, not what it first waited for.

    One that went through several handlers is one call of the last of them, as long as the calls of all of them.

    Calls that told somebody of an end are none of them: they had slots of their own.

    Limits and order are those that the ledger has now; `lanes` are those whose limits matter, beside what tasks name.
    """
    jobs, callbacks, linked = [], 0, False
    for view in _views(reads):
        if view.shard.handler == CALLBACK_HANDLER:
            callbacks += 1
        elif (job := _job(view, _history(reads, view))) is not None:
            jobs.append(job)
            linked = linked or view.row.body.depth > 0
    left_out, limits = [IN_CODE], list(_limits(reads, jobs, lanes))
    if any(job.key and (job.options is None or job.options.concurrency_limit is None) for job in jobs):
        left_out.append(KEYS_IN_CODE)
    if linked:
        left_out.append(PARENTS)
    if callbacks:
        left_out.append(f"callbacks, {callbacks:,} of them, which run in a lane of their own")
    learning = [limit.on for limit in limits if limit.learn is not None]
    if learning:
        left_out.append(f"what was learned from refusals, by the limits for {', '.join(learning)}")
        limits = [msgspec.structs.replace(limit, learn=None) for limit in limits]
    ordering = next((msgspec.convert(value, Ordering) for value in _fact(reads, *ORDER)), Ordering())
    if isinstance(ordering.policy, Mlfq):
        left_out.append(CHECKPOINTS)
    return Trace(name, "ledger", jobs, 0, limits, ordering, left_out)


def _limits(reads: Reads, jobs: Iterable[TraceJob], lanes: Iterable[str]) -> Iterator[Limit]:
    """Those that some of the jobs may have been under."""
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
    """Every change of a task, also those that no longer stand in its row."""
    body = view.row.body
    whole = reads.task_view(view.row.id) if body.spilled else None
    parts = whole.spilled if whole is not None else []
    return [*(entry for part in parts for entry in msgspec.json.decode(part, type=list[Entry])), *body.history]


def _job(view: TaskView, history: list[Entry]) -> TraceJob | None:
    outcome, shard = view.outcome, view.shard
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
        grade=GRADES[shard.grade],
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
    """How long each attempt ran and how long the task waited for its time afterwards, and when it first was ready, µs.

    What was given back, or lost with its worker, is no attempt.
    """
    tries: list[tuple[int, int]] = []
    began: int | None = None
    first_us = passed_us = ready_us = failed_us = 0
    for state, at_us, _, reason in history:
        if state == State.RUNNING:
            began, first_us = at_us, first_us or at_us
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
            began, passed_us, failed_us = None, 0, at_us
        elif began is not None and state in {State.READY, State.PAUSED}:
            # Given back: what follows is no time of a call.
            began = None
    if began is not None:
        tries.append((passed_us + ended_us - began, 0))
    return tries, ready_us

"""Build the spans of a task from its history, and those of its tools from their steps."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from wsaios.kernel.costs.usage import BILLION
from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.ids import encode
from wsaios.kernel.monitoring.trace import TraceContext
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.ports.span import Attributes, Span
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Body, Entry, Flag, Task

_WAITS: Final = {State.READY: "queue", State.RETRYING: "backoff"}
_FAILED: Final = frozenset({State.FAILED, State.LOST, State.EXPIRED})


def attempt_span(parent: TraceContext, task: int, fence: int) -> TraceContext:
    """Return the span of an attempt. Its handler gets this id long before the span is built."""
    return parent.child(f"attempt {task} {fence}")


def task_spans(closed: Closed, parent: TraceContext) -> Iterator[Span]:
    """Yield the span of a task, and below it one for each wait and each attempt since it was submitted or replayed."""
    outcome = closed.outcome
    body = outcome.body
    history = body.history
    first = _since_replay(history)
    is_replay = body.flags & Flag.REPLAYED
    own = parent.child(f"task {outcome.id} {outcome.fence}") if is_replay else _first_span(parent, outcome.id)
    state = State(outcome.state)
    attributes: Attributes = {
        "wsaios.task.id": encode(outcome.id),
        "wsaios.handler": closed.handler,
        "wsaios.state": state.word,
    }
    if closed.shard is not None:
        attributes["wsaios.tenant"] = closed.shard.tenant
    if (step := body.step) is not None and step[2] >= 0:
        attributes["wsaios.step.item"] = step[2]
    if body.spend is not None and body.spend.calls > body.spend.unpriced:
        attributes["gen_ai.usage.cost"] = body.spend.nanocost / BILLION
    error = None
    if state in _FAILED:
        error = outcome.failure.kind if outcome.failure else state.word
    start_us = history[first][1] if first else body.accepted_us
    name = f"step {closed.step}" if closed.step else f"task {closed.handler}"
    yield Span(name, own, parent, start_us, outcome.ended_us, attributes, error)
    yield from _history_spans(outcome.id, history, first, f"{own.span_id} {body.spilled}", own, error)


def spilled_spans(task: int, part: int, entries: list[Entry], body: Body, parent: TraceContext) -> Iterator[Span]:
    """Yield the waits and attempts that a long history has moved out of a task's record, and `task_spans` won't see.

    They go below the task's first span, even after a replay: the id of a replay's span is known only at its end.
    """
    first = _since_replay([*entries, *body.history])
    history = [*entries, body.history[0]]
    yield from _history_spans(task, history, first, f"{task} {part}", _first_span(parent, task), None)


def tool_span(task: Task, step: StepRecord, tool: str, parent: TraceContext) -> Span:
    """Return the span of a tool's call that has just been stored, below the attempt that made it."""
    attempts = [fence for state, _, fence, _ in task.body.history if state == State.RUNNING]
    attempt = attempt_span(parent, task.id, attempts[-1] if attempts else task.fence)
    attributes: Attributes = {
        "gen_ai.operation.name": "execute_tool",
        "gen_ai.tool.name": tool,
        "gen_ai.tool.type": "function",
    }
    context = parent.child(f"tool {attempt.span_id} {step.name}")
    error = None if step.error is None else step.error.kind
    return Span(f"execute_tool {tool}", context, attempt, step.started_us, step.ended_us, attributes, error)


def _first_span(parent: TraceContext, task: int) -> TraceContext:
    return parent.child(f"task {task}")


def _since_replay(history: list[Entry]) -> int:
    """Return the index of the entry with which the task was last replayed, or 0."""
    return max((at + 1 for at, entry in enumerate(history[:-1]) if entry[0] >= State.SUCCEEDED), default=0)


def _history_spans(
    task: int, history: list[Entry], first: int, key: str, own: TraceContext, error: str | None
) -> Iterator[Span]:
    """Yield a span for each entry from the index `first` on, except the last. `key` makes the ids of waits unique."""
    for at, (entry, following) in enumerate(pairwise(history[first:]), first):
        was = State(entry[0])
        then = State(following[0])
        if was == State.RUNNING:
            failure = None
            if then == State.RETRYING:
                failure = _failure(following)
            elif then in _FAILED:
                failure = error
            context = attempt_span(own, task, entry[2])
            yield Span("attempt", context, own, entry[1], following[1], {"wsaios.state": then.word}, failure)
        else:
            yield Span(_WAITS.get(was, was.word), own.child(f"wait {key} {at}"), own, entry[1], following[1])


def _failure(entry: Entry) -> str:
    """Return the kind of failure that a reason starts with, as in ``ValueError: message``."""
    kind = (entry[3] or "").partition(":")[0]
    return kind if kind.isidentifier() else "_OTHER"

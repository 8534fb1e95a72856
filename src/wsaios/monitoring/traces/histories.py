"""Build the spans of a finished task from its history."""

from collections.abc import Iterator
from itertools import pairwise
from typing import Final

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.ports.span import Attributes, Span
from wsaios.kernel.states import State
from wsaios.kernel.task import Entry
from wsaios.kernel.trace import TraceContext

_WAITS: Final = {State.READY: "queue", State.RETRYING: "backoff"}
_FAILED: Final = frozenset({State.FAILED, State.LOST, State.EXPIRED})


def attempt_span(parent: TraceContext, task: int, fence: int) -> TraceContext:
    """Return the span of an attempt. Its handler gets this id long before the span is built."""
    return parent.child(f"attempt {task} {fence}")


def task_spans(closed: Closed, parent: TraceContext) -> Iterator[Span]:
    """Yield the span of a task, and below it one for each wait and each attempt since it was submitted or replayed."""
    outcome = closed.outcome
    history = closed.outcome.body.history
    earlier = [at for at, entry in enumerate(history[:-1]) if entry[0] >= State.SUCCEEDED]
    history = history[earlier[-1] + 1 :] if earlier else history
    own = parent.child(f"task {outcome.id} {outcome.fence}")
    state = State(outcome.state)
    attributes: Attributes = {
        "wsaios.task.id": encode(outcome.id),
        "wsaios.handler": closed.handler,
        "wsaios.state": state.word,
    }
    if closed.shard is not None:
        attributes["wsaios.tenant"] = closed.shard.tenant
    if (step := outcome.body.step) is not None and step[2] >= 0:
        attributes["wsaios.step.item"] = step[2]
    error = None
    if state in _FAILED:
        error = outcome.failure.kind if outcome.failure else state.word
    start_us = history[0][1] if earlier else outcome.body.accepted_us
    name = f"step {closed.step}" if closed.step else f"task {closed.handler}"
    yield Span(name, own, parent, start_us, outcome.ended_us, attributes, error)
    for at, (entry, following) in enumerate(pairwise(history)):
        was = State(entry[0])
        then = State(following[0])
        if was == State.RUNNING:
            failure = None
            if then == State.RETRYING:
                failure = _failure(following)
            elif then in _FAILED:
                failure = error
            context = attempt_span(parent, outcome.id, entry[2])
            yield Span("attempt", context, own, entry[1], following[1], {"wsaios.state": then.word}, failure)
        else:
            wait = _WAITS.get(was, was.word)
            yield Span(wait, parent.child(f"wait {own.span_id} {at}"), own, entry[1], following[1])


def _failure(entry: Entry) -> str:
    """Return the kind of failure that a reason starts with, as in ``ValueError: message``."""
    kind = (entry[3] or "").partition(":")[0]
    return kind if kind.isidentifier() else "_OTHER"

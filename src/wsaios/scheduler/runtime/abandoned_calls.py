"""Cancel the gateway requests whose callers are gone, as after the death of the leader that had their connections.

A request that starts again, because the database has lost its first start, is cancelled too if its answer has begun.
Its caller would otherwise get the beginning of one answer and the end of another.
"""

from typing import Final

import msgspec

from wsaios.kernel.ports.engine import Attempt, Returned, Work
from wsaios.kernel.ports.events import Act, Event, Reported, Scope
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.runtime.chunk_queues import ChunkQueues


class _GatewayArguments(msgspec.Struct):
    """The arguments of a call that is answered through a `ChunkQueue`. A standby's call has no `reply_to`."""

    reply_to: str
    streamed: bool


_GATEWAY_ARGUMENTS: Final = msgspec.json.Decoder(_GatewayArguments)


def without_abandoned_calls(works: list[Work], queues: ChunkQueues) -> tuple[list[Work], list[Event]]:
    """Return the work without the attempts whose answers nobody can receive, and the events that cancel those."""
    remaining: list[Work] = []
    events: list[Event] = []
    for work in works:
        # Only an at-most-once call of a model can be a gateway request.
        if not (work.at_most_once and work.handler.startswith(MODEL)):
            remaining.append(work)
            continue
        awaited = []
        for attempt in work.attempts:
            if _is_abandoned(attempt, queues):
                events.append(Act(None, "cancel", Scope("task", attempt.task), "its caller's connection was lost"))
                # No engine gets this attempt, so report it as returned to free its slot.
                events.append(Reported(None, [Returned(attempt.task, attempt.fence)]))
            else:
                awaited.append(attempt)
        if awaited:
            remaining.append(msgspec.structs.replace(work, attempts=awaited))
    return remaining, events


def _is_abandoned(attempt: Attempt, queues: ChunkQueues) -> bool:
    try:
        return not queues.awaits_answer(_GATEWAY_ARGUMENTS.decode(attempt.payload).reply_to)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False

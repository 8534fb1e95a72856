"""The fields of a task's status that are about the clean-up of a durable function."""

from wsaios.kernel.functions.clean_ups import UNFINISHED, UnfinishedCleanUp, decode_unfinished
from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import RecordsByKey
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Body, Flag, Outcome
from wsaios.scheduler.service.storage.async_reads import AsyncReads


def cleaned_task(body: Body) -> str | None:
    """Return the id of the cancelled task that this task undoes, if any."""
    if body.durable is None:
        return None
    task_id = body.durable.undoes if body.durable.cleans is None else body.durable.cleans.task
    return encode(task_id) if task_id else None


async def unfinished_clean_up(reads: AsyncReads, outcome: Outcome | None) -> UnfinishedCleanUp | None:
    """Return what is recorded about a task's clean-up, unless the task has been replayed since."""
    if outcome is None or outcome.state != State.CANCELLED:
        return None
    # A function that was cancelled during its first step is only known to have had a call.
    if outcome.body.durable is None and not outcome.body.flags & Flag.OUTLIVED:
        return None
    answer = await reads.asked(RecordsByKey(UNFINISHED, (prefix_of(outcome.id),), 0))
    unfinished = decode_unfinished(answer.records[0].value) if answer.records else None
    return unfinished if unfinished is not None and unfinished.fence == outcome.fence else None

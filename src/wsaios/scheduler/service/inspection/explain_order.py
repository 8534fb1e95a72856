"""Explains the wait of a task for its turn under an order key."""

from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import RecordsBetween, TaskView
from wsaios.kernel.reports.views import Why, moment
from wsaios.kernel.states import State
from wsaios.kernel.tasks.order_keys import QUEUES, Turn, queue_name, task_in
from wsaios.scheduler.service.storage.async_reads import AsyncReads


async def why_in_queue(reads: AsyncReads, view: TaskView, turn: Turn, most_counted: int) -> Why:
    """Name the task that has the turn, and count the tasks ahead."""
    queue = queue_name(view.shard.tenant, turn.key)
    query = RecordsBetween(QUEUES, queue, turn.entry_key(queue), most_counted, descending=False, now_us=0)
    entries = (await reads.asked(query)).records
    detail = f"waits for its turn under the order key {turn.key!r}"
    task_ahead = None
    if entries:
        first_id = task_in(entries[0].value)
        task_ahead = encode(first_id)
        first = await reads.task_view(first_id)
        # A negative entry marks a task whose call is still running after its end.
        if first is None or first.live is None or int(entries[0].value) < 0:
            detail += f"; {task_ahead} has the turn, and has ended but not yet stopped"
        else:
            detail += f"; {task_ahead} has the turn, and is {State(first.live.state).word}"
    if 1 < len(entries) < most_counted:
        detail += f"; the task just before it is {encode(task_in(entries[-1].value))}"
    return Why(
        id=encode(view.row.id),
        state=State.PENDING.word,
        waits_for="order",
        detail=detail,
        since=moment(view.row.body.changed_us),
        ahead=len(entries),
        cause="order_key",
        limit=turn.key,
        task_ahead=task_ahead,
    )

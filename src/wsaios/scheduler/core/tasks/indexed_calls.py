"""Which model calls of functions are looked up in the index of answers of their rows' batch."""

from collections.abc import Sequence
from typing import Final

from wsaios.kernel.batches.reuse import Calls
from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.tasks.task import MODEL, Batch, Shard, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_OWN_LOOK_UPS: Final = ("reuse", "provider_batch", "cheap_model")
"""With these options, the batch of a ``call_many`` needs entries of its own."""


def indexing_batch(table: TaskTable, shard: Shard) -> Batch | None:
    """Return the batch that has the entries of a shard's tasks: their own, or that of the rows which made the calls."""
    own = table.batches.get(shard.batch)
    if not shard.handler.startswith(MODEL):
        return own if own is not None and "function_scope" in own.meta else None
    above = table.lineages.calling_batch(shard)
    if above is None or "reuses_calls" not in above.meta:
        return own
    if own is not None and ("no_reuse" in own.meta or any(map(own.meta.get("definition", {}).get, _OWN_LOOK_UPS))):
        return own
    return above


def describe_calls(table: TaskTable, batch: Batch, shard: Shard, tasks: Sequence[Task]) -> Calls:
    """Describe some calls of a shard for a look-up. `batch` is their `indexing_batch`."""
    name = encode(batch.id, "batch")
    rows = {task.id: _row_below(name, table.lineages.of(task).above) for task in tasks}
    children = {task.id: task.body.durable for task in tasks if task.body.durable is not None}
    replaces = {task_id: child.replaces for task_id, child in children.items() if child.replaces}
    replaced_batch = table.batches[shard.batch].meta.get("replaces") if shard.batch else None
    return Calls(batch.id, rows, replaces, (replaced_batch, shard.batch) if replaced_batch else None)


def _row_below(batch: str, above: tuple[str, ...]) -> int:
    """Return the id of the batch's row among a call's ancestors. A micro-batch leaves its rows out of them."""
    below = above[above.index(batch) + 1 :] if batch in above else ()
    return decode(below[0]) if below and kind_of(below[0]) == "task" else 0

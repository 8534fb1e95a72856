"""Which tasks fail on an answer that is `Origin.cut_off`."""

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.models.cascade import Place
from wsaios.kernel.tasks.task import Task
from wsaios.scheduler.core.state.task_table import TaskTable


def rejects(table: TaskTable, task: Task, origin: Origin | None) -> bool:
    """Return whether an answer is cut off, and the task is a batch's row or a workflow's step.

    Any other caller gets the text, marked as truncated, since it may continue the answer itself. That includes a
    function's ``call_many``. A cascade discards its cheap model's answer and asks the other model.
    """
    if origin is None or not origin.cut_off:
        return False
    if task.body.cascade is not None and task.body.cascade.place == Place.CHEAP:
        return False
    batch = table.batches.get(table.shards[task.shard].batch)
    return task.body.step is not None if batch is None else "parent_step" not in batch.meta

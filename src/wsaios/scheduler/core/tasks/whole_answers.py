"""Which tasks fail on an answer that is `Origin.cut_off`."""

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.models.cascade import Place
from wsaios.kernel.tasks.task import Task
from wsaios.scheduler.core.state.task_table import TaskTable


def rejects(table: TaskTable, task: Task, origin: Origin | None) -> bool:
    """Return whether an answer is cut off, and the task is a batch's row or a step of a workflow or a function.

    A task of its own gets the text, and its status is marked as truncated. A cascade discards its cheap model's answer
    and asks the other model.
    """
    if origin is None or not origin.cut_off:
        return False
    if task.body.cascade is not None and task.body.cascade.place == Place.CHEAP:
        return False
    return task.body.is_step or table.shards[task.shard].batch in table.batches

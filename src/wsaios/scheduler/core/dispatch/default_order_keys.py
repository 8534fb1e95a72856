"""Apply a handler's default order key to the tasks that were accepted without it.

That happens if the handler was not registered then, is a later stage of the task, or is an action of a goal.
"""

from wsaios.definitions.batch_definitions import NO_ORDER_KEY_IN_BATCH
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.states import State
from wsaios.kernel.tasks.order_keys import WAITING_FOR_TURN, Turn
from wsaios.kernel.tasks.task import Failure, HandlerSpec, effective_order_key
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.state.task_table import TaskTable


def apply_default_order_key(table: TaskTable, window: ShardWindow, spec: HandlerSpec) -> bool:
    """Move the tasks of the window's next call that have no order key to the queue of their handler's key.

    Rows of a batch fail instead. Return whether there were any such tasks.
    """
    without_key = [task for task in window.front(spec.batch_size) if task.body.turn is None]
    for task in without_key:
        if window.shard.batch:
            reason = str(InvalidInput("order_key", NO_ORDER_KEY_IN_BATCH))
            table.close(task, State.FAILED, reason, failure=Failure("InvalidInput", reason))
        else:
            task.body.turn = Turn(effective_order_key(None, spec))
            table.order_queues.join(task.id, task.body, window.shard.tenant)
            table.move(task, State.PENDING, WAITING_FOR_TURN)
    return bool(without_key)

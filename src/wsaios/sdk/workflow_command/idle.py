"""Whether workflow runs need their scheduler now, or only wait, for example for an approval."""

from collections.abc import Collection
from typing import Final

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ReadyAfter
from wsaios.kernel.states import State
from wsaios.kernel.task import WORKFLOW_HANDLER, Task
from wsaios.scheduler.core.core import Core

_FIRST_KEY: Final = -(1 << 63)
_QUICK_RETRIES: Final = 2
_QUICK_RETRY_US: Final = 5_000_000


def is_busy(core: Core) -> bool:
    """Return whether steps are being started or a task is running or about to be retried.

    A task that awaits its child workflow does not count.
    """
    table = core.table
    next_us = core.runs.next_us()
    if core.runs.loading or (next_us is not None and next_us <= table.now_us) or core.executor.slots.taken():
        return True
    if any(_is_retried_soon(task, table.now_us) for task in table.tasks.values()):
        return True
    running = (task for task in table.tasks.values() if task.state == State.RUNNING)
    return not all(core.runs.is_unfinished(task.id) for task in running)


def _is_retried_soon(task: Task, now_us: int) -> bool:
    """Return whether one of a task's first retries is almost due. A task that polls by failing only waits."""
    if task.state != State.RETRYING or task.due_us is None or task.body.spilled:
        return False
    retries = sum(entry[0] == State.RETRYING for entry in task.body.history)
    return retries <= _QUICK_RETRIES and task.due_us - now_us <= _QUICK_RETRY_US


async def has_ready_task(wiring: Wiring, core: Core, runs: Collection[int]) -> bool:
    """Return whether a task of these runs, or of what they started, is ready to do more than await a child workflow."""
    names = {encode(run, "run") for run in runs}
    shards = [window.shard for window in core.executor.windows.values() if window.place() is not None]
    for shard in shards:
        if names.isdisjoint(core.table.commands.above(shard)):
            continue
        # The core does not load the tasks that it may not start. A child run has the number of its step's task.
        children = len(core.runs.unfinished()) if shard.handler == WORKFLOW_HANDLER else 0
        ready = await wiring.reads.asked(ReadyAfter(shard.id, _FIRST_KEY, 0, children + 1))
        if not all(core.runs.is_unfinished(task.id) for task in ready.tasks):
            return True
    return False

"""Fail the unfinished clean-up tasks of release 0.15.0 and earlier, which were to replay cancelled functions."""

from collections.abc import Iterable
from typing import Any, Final

from wsaios.kernel.functions.clean_ups import NO_CLEAN_UP_TASKS
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.tasks.task import Failure, Outcome, Task
from wsaios.scheduler.core.durable.unfinished import OLD_CLEAN_UP_TASK, Unfinished
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.control import TaskControl

_FACT: Final = ("clean_ups", "upgrade")
"""The fact in which the schema's migration has listed the ids of those tasks."""
_FAILURE: Final = Failure("NotPossible", NO_CLEAN_UP_TASKS)
_LEFT: Final = "the upgrade has failed unfinished clean-up tasks; `wsaios task clean-ups` lists what to undo by hand"


class OldCleanUpTasks:
    """Fails the listed tasks in one commit, and records a problem on each of the cancelled tasks."""

    def __init__(self, table: TaskTable, control: TaskControl, unfinished: Unfinished) -> None:
        self._table = table
        self._control = control
        self._unfinished = unfinished

    def recover(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Query the listed tasks, if there are any. Those that were running must not start again meanwhile."""
        table = self._table
        task_ids = next((value for *key, value in facts if tuple(key) == _FACT), None)
        if task_ids is None:
            return
        for task_id in task_ids:
            if (task := table.tasks.get(task_id)) is not None:
                self._control.fail(task, _FAILURE)
        table.ask(ById(tuple(sorted(task_ids))), self._loaded)

    def _loaded(self, answer: QueryResult) -> None:
        table = self._table
        table.commit.facts.append((*_FACT, None))
        tasks = table.adopt(answer.tasks)
        for task in tasks:
            self._control.fail(task, _FAILURE)
        left: list[Task | Outcome] = [*tasks, *answer.outcomes]
        for work in left:
            assert work.body.durable is not None  # the migration has listed only clean-up tasks
            cleans = work.body.durable.cleans
            assert cleans is not None
            shard = table.shards[work.shard]
            self._unfinished.record(cleans.task, cleans.fence or 0, shard, OLD_CLEAN_UP_TASK, clean_up_task=work.id)
        table.warn(_LEFT, tasks=len(left))

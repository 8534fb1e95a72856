"""Warn when a program that was started again repeats the run that it had left unfinished."""

from collections.abc import Callable, Iterable
from typing import Final

from wsaios.kernel.ids import encode
from wsaios.kernel.workflows.run import NewRun, Run
from wsaios.scheduler.core.state.task_table import TaskTable

_MAX_NAMED: Final = 10
_WARNING: Final = (
    "a new run has the same definition and input as a recovered one that is unfinished, so its steps may run twice; "
    "give run_workflow an idempotency_key to continue a run after a restart"
)


class RepeatedRuns:
    """Warns about each recovered run at most once. It holds only hashes of the inputs, which may be large."""

    def __init__(self, table: TaskTable, can_continue: Callable[[int], bool]) -> None:
        self._table = table
        self._can_continue = can_continue
        self._recovered: dict[tuple[str, str, int], list[int]] = {}

    def recover(self, runs: Iterable[Run]) -> None:
        """Note the runs that the previous scheduler has left unfinished."""
        for run in runs:
            self._recovered.setdefault((run.tenant, run.version, hash(run.input)), []).append(run.id)

    def check(self, new: NewRun) -> None:
        """Warn if a new run repeats a recovered one. ``workflow run`` looks for earlier runs by itself."""
        if not self._recovered or new.child_of or new.command is not None:
            return
        same = self._recovered.pop((new.tenant, new.plan.version, hash(new.input)), ())
        if unfinished := [encode(run_id, "run") for run_id in same if self._can_continue(run_id)]:
            self._table.warn(_WARNING, workflow=new.plan.name, recovered=", ".join(unfinished[-_MAX_NAMED:]))

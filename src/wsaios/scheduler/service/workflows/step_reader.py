"""Build the views of a run's steps, and load no more of their tasks than those need."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from msgspec.structs import replace

from wsaios.definitions.workflow.definition import Step
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.reports.views import StepView
from wsaios.kernel.tasks.task import Outcome, Task
from wsaios.kernel.workflows.run import Run, RunState, StepRow
from wsaios.scheduler.service.workflows.run_views import SAMPLED_TASKS, count_truncated, sample_tasks, step_view

_REMEMBERED_STEPS: Final = 1000
Tasks = Mapping[int, Task | Outcome]


class StepReader:
    """Counts the items of a step from its rows. Only the view of a finished step needs all its tasks.

    A live view asks several times a second, so the large finished steps of unfinished runs are remembered.
    """

    def __init__(self, load_tasks: Callable[[list[int]], Awaitable[Tasks]]) -> None:
        self._load_tasks = load_tasks
        # By (run id, number of tries, step number).
        self._finished: dict[tuple[int, int, int], StepView] = {}

    async def views(self, run: Run, plan: WorkflowPlan, rows: Mapping[int, list[StepRow]]) -> list[StepView]:
        """Return the view of each step, by its number. `rows` has the rows of those that have begun."""
        over = RunState(run.state).ended
        large = {number for number, step_rows in rows.items() if len(step_rows) > SAMPLED_TASKS and not over}
        tasks = await self._load_tasks(
            [task for number in sorted(rows.keys() - large) for task in _task_ids(rows[number])]
        )
        views = []
        for number, step in enumerate(plan.steps):
            if number in large:
                views.append(await self._large_view((run.id, run.tries, number), step, rows[number]))
            else:
                views.append(_full_view(step, rows.get(number, []), tasks, over=over))
        return views

    async def _large_view(self, key: tuple[int, int, int], step: Step, rows: list[StepRow]) -> StepView:
        if key in self._finished:
            return self._finished[key]
        view = step_view(step, rows, await self._load_tasks(sample_tasks(rows)), over=False)
        if view.state == "running":
            return view
        view = _full_view(step, rows, await self._load_tasks(_task_ids(rows)), over=False)
        if len(self._finished) >= _REMEMBERED_STEPS:
            self._finished.clear()
        self._finished[key] = view
        return view


def _task_ids(rows: list[StepRow]) -> list[int]:
    return [row.task for row in rows if row.task]


def _full_view(step: Step, rows: list[StepRow], tasks: Tasks, *, over: bool) -> StepView:
    view = step_view(step, rows, tasks, over=over)
    return view if view.state == "running" else replace(view, truncated=count_truncated(rows, tasks))

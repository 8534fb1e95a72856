"""Pause the tasks of risky workflow steps during degraded mode, and resume them afterwards."""

from functools import partial
from typing import Final

from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Task
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.workflows.live_run import LiveRun
from wsaios.scheduler.core.workflows.steps import Steps

HELD: Final = "held by degraded mode"
"""The prefix of the pause reason of a task that degraded mode holds.

Stored reasons are compared with it, to distinguish these tasks from those that a user paused: do not reword.
"""


def update_risky_tasks(steps: Steps, control: TaskControl, live_run: LiveRun) -> None:
    """Pause or resume the waiting tasks of a run's risky steps, to match degraded mode.

    A step is risky if its definition says so. In degraded mode, `steps.risky_held` has the reason for the pause.
    Otherwise it's empty.
    """
    tasks = live_run.live_tasks()
    if tasks and any(step.risky for step in live_run.plan.steps):
        steps.for_each_task(tasks, partial(_update, steps, control, live_run))


def _update(steps: Steps, control: TaskControl, live_run: LiveRun, task: Task) -> None:
    # A paused run is updated when it is resumed.
    if live_run.paused or task.body.step is None:
        return
    _, step_index, _ = task.body.step
    if not live_run.plan.steps[step_index].risky:
        return
    if task.state == State.PAUSED:
        if not steps.risky_held and (task.body.reason or "").startswith(HELD):
            control.resume(task)
    elif steps.risky_held and task.state != State.RUNNING:
        control.pause(task, steps.risky_held)

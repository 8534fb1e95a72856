"""Warnings about scores that a goal cannot learn from. Each is logged once for a metric."""

from typing import Final

from wsaios.kernel.goals.cycle import CYCLES_KEPT
from wsaios.kernel.goals.space import name_of
from wsaios.scheduler.core.goals.tracked import TrackedGoal
from wsaios.scheduler.core.state.task_table import TaskTable

_MIN_EQUAL_SCORES: Final = 20


def warn_of_equal_scores(table: TaskTable, tracked: TrackedGoal) -> None:
    """Warn if all scores are equal while most cycles have none, as when a site reports only its clicks."""
    progress = tracked.progress
    stored_cycles = min(progress.cycles - progress.since, CYCLES_KEPT)
    if progress.awaiting <= stored_cycles / 2:
        return
    scores = tracked.memory.sorted_scores()
    if len(scores) < _MIN_EQUAL_SCORES or scores[0] != scores[-1]:
        return
    # Where clicks are rare, complete reports also begin with many zeros. They leave no gaps among the earlier cycles.
    if scores[0] == 0:
        scored = [cycle.number for cycle in tracked.memory.recent() if cycle.value is not None]
        if not scored or scored[-1] - scored[0] < 2 * len(scored):
            return
    if tracked.is_first_warning("equal"):
        table.warn(
            "all scores of a goal are equal, and most cycles have no feedback, so it learns nothing",
            goal=tracked.goal.desc,
            reason="a cycle without feedback does not count as 0; report 0 at once, and replace it if a click comes",
        )


def warn_of_inherited_score(table: TaskTable, tracked: TrackedGoal) -> None:
    """Warn if the best strategy has never changed a metric in the state."""
    if (cycle := tracked.inheriting_cycle()) is not None and tracked.is_first_warning("inherited"):
        table.warn(
            "a goal's best strategy has never changed the metric, so it has only inherited the score of others",
            goal=tracked.goal.desc,
            metric=tracked.goal.options.metric,
            strategy=name_of(cycle.actions, cycle.workflow),
            reason="end each strategy with an action that measures, or use the option feedback",
        )

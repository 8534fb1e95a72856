"""Enforce a durable function's `max_cost`, by limiting how many of its descendants may start.

The task that has the `max_cost` is called the root. Costs are in billionths of the currency.
"""

from math import ceil

from wsaios.kernel.durable import MAX_COST_REACHED, Budget, StepError
from wsaios.kernel.ids import encode
from wsaios.kernel.task import Body, Task
from wsaios.kernel.usage import BILLION, format_cost
from wsaios.scheduler.core.dispatch.cap_account import FIRST_CALLS


def root_of(task: Task) -> int:
    """Return the id of the task whose `max_cost` bounds the children of this one, or 0."""
    durable = task.body.durable
    return 0 if durable is None else task.id if durable.budget is not None else durable.root


def budget_of(root: Task | None) -> Budget | None:
    """Return the budget of a task, if it has one."""
    return None if root is None or root.body.durable is None else root.body.durable.budget


def own_cost(body: Body) -> int:
    """Return what a task has cost without its children, in billionths."""
    return 0 if body.spend is None else body.spend.nanocost - (0 if body.durable is None else body.durable.delegated)


def left(root: Task) -> int:
    """Return the part of a task's `max_cost` that it and its descendants have not spent, in billionths."""
    budget = budget_of(root)
    assert budget is not None
    return budget.most - budget.spent - own_cost(root.body)


def room(root: Task, budget: Budget) -> int:
    """Return how many more children may start now.

    Each running child reserves the average cost of the finished ones, as rows do in a batch with a cap. Only a few
    children run at once until that average is known. None may start while a child batch has reserved the budget.
    """
    if budget.reserved:
        return 0
    allowed = FIRST_CALLS * (budget.measured + 1)
    if budget.spent:
        allowed = min(allowed, ceil(left(root) * max(1, budget.paid) / budget.spent))
    return max(0, allowed - budget.running)


def reached(root: Task, budget: Budget) -> StepError:
    """Return the error for a child that is not started because the `max_cost` has been reached."""
    spent, most = format_cost((budget.most - left(root)) / BILLION), budget.most / BILLION
    return StepError(MAX_COST_REACHED, f"{encode(root.id)} has cost {spent}, which reaches its max_cost of {most:g}")

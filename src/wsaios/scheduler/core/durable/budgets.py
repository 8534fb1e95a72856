"""How many children may start under the `max_cost` of a task above them."""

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
    """Return what has not been spent by the task itself or below it, in billionths."""
    budget = budget_of(root)
    assert budget is not None
    return budget.most - budget.spent - own_cost(root.body)


def room(root: Task, budget: Budget) -> int:
    """Return how many more children may start now.

    As in a batch with a cap, a running child reserves the average cost so far, and only a few run before that is known.
    """
    if budget.reserved:
        return 0
    allowed = FIRST_CALLS * (budget.measured + 1)
    if budget.spent:
        allowed = min(allowed, ceil(left(root) * max(1, budget.paid) / budget.spent))
    return max(0, allowed - budget.running)


def reached(root: Task, budget: Budget) -> StepError:
    """Return the error of a child that may not start."""
    spent, most = format_cost((budget.most - left(root)) / BILLION), budget.most / BILLION
    return StepError(MAX_COST_REACHED, f"{encode(root.id)} has cost {spent}, which reaches its max_cost of {most:g}")

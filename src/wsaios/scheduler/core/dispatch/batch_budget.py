"""The cost budget of one micro-batch, whose rows may each declare different costs."""

from msgspec.structs import replace

from wsaios.kernel.tasks.task import Effective, Task
from wsaios.scheduler.components.executor.executor import Executor


class BatchBudget:
    """Admits rows to a micro-batch as long as their total cost fits what the limits have granted.

    The limits were checked for `rows` rows that each cost as much as the first, so that product is the budget.
    """

    def __init__(self, executor: Executor, handler: str, first: Effective, rows: int) -> None:
        self._executor = executor
        self._handler = handler
        self._options_without_costs = replace(first, costs=())
        self._budget_by_unit = {unit: cost * rows for unit, cost in first.costs}
        self._spent_by_unit = dict(first.costs)

    def admits(self, task: Task) -> bool:
        """Charge a task to the budget and return True if it fits and its options differ from the first only in cost."""
        options = self._executor.options(task, self._handler)
        spent = self._spent_by_unit
        if replace(options, costs=()) != self._options_without_costs:
            return False
        if any(unit not in spent for unit, _ in options.costs):
            return False
        if any(spent[unit] + cost > self._budget_by_unit[unit] for unit, cost in options.costs):
            return False
        self._spent_by_unit |= {unit: spent[unit] + cost for unit, cost in options.costs}
        return True

    @property
    def options(self) -> Effective:
        """The options of the call, with the costs of all its rows summed."""
        return replace(self._options_without_costs, costs=tuple(self._spent_by_unit.items()))

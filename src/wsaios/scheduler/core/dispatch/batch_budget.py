"""The cost budget of one micro-batch, whose rows may each declare different costs."""

from msgspec.structs import replace

from wsaios.kernel.task import Effective, Task
from wsaios.scheduler.components.executor.executor import Executor


class BatchBudget:
    """Admits rows to a micro-batch as long as their total cost fits what the limits have granted.

    The limits were checked for `rows` rows that each cost as much as the first, so that product is the budget.
    """

    def __init__(self, executor: Executor, handler: str, first: Effective, rows: int) -> None:
        self._executor = executor
        self._handler = handler
        self._free = replace(first, costs=())
        self._most = {unit: cost * rows for unit, cost in first.costs}
        self._spent = dict(first.costs)

    def admits(self, task: Task) -> bool:
        """Charge a task to the budget and return True if it fits and its options differ from the first only in cost."""
        options = self._executor.options(task, self._handler)
        spent = self._spent
        if replace(options, costs=()) != self._free or any(unit not in spent for unit, _ in options.costs):
            return False
        if any(spent[unit] + cost > self._most[unit] for unit, cost in options.costs):
            return False
        self._spent |= {unit: spent[unit] + cost for unit, cost in options.costs}
        return True

    @property
    def options(self) -> Effective:
        """The options of the call, with the costs of all its rows summed."""
        return replace(self._free, costs=tuple(self._spent.items()))

"""What the rows of one micro-batch cost together; each may name costs of its own."""

from msgspec.structs import replace

from wsaios.components.executor.executor import Executor
from wsaios.kernel.task import Effective, Task


class BatchBudget:
    """Rows join the first as long as all cost no more than `rows` like it, which its limits have let."""

    def __init__(self, executor: Executor, handler: str, first: Effective, rows: int) -> None:
        self._executor = executor
        self._handler = handler
        self._free = replace(first, costs=())
        self._most = {unit: cost * rows for unit, cost in first.costs}
        self._spent = dict(first.costs)

    def admits(self, task: Task) -> bool:
        """Whether a task differs in nothing but what it costs, and there is enough for it; then it is counted."""
        options, spent = self._executor.options(task, self._handler), self._spent
        if replace(options, costs=()) != self._free or any(unit not in spent for unit, _ in options.costs):
            return False
        if any(spent[unit] + cost > self._most[unit] for unit, cost in options.costs):
            return False
        self._spent |= {unit: spent[unit] + cost for unit, cost in options.costs}
        return True

    @property
    def options(self) -> Effective:
        """Those of the call, with the costs of all its rows."""
        return replace(self._free, costs=tuple(self._spent.items()))

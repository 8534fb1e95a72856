"""Follow the tokens and cost of a batch run, and end it once it has reached its cap."""

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.batch_definition import Stop
from wsaios.kernel.usage import Spend
from wsaios.sdk.batch.budget import Budget


class UsageWatch:
    """Polls the core, which enforces the cap."""

    def __init__(self, wiring: Wiring, budget: Budget, batch: int, before: Spend) -> None:
        self._loop = wiring.loop
        self._budget = budget
        self._batch = batch
        self._before = self._spent = before

    def spent(self) -> Spend:
        """Return what the batch has used, including its earlier runs."""
        if self._loop.core is not None:
            self._spent = self._before + self._loop.core.spending.watched
        return self._spent

    def check(self) -> Stop | None:
        """Return why the run must stop, but only after the running calls, which are paid for, ended."""
        core = self._loop.core
        if core is None:
            return None
        batch = core.table.batches.get(self._batch)
        if not core.spending.capped or core.held() or batch is None or sum(batch.ended.values()) >= batch.rows:
            return None
        if core.spending.uncounted:
            return Stop("uncounted", "the model reports no token counts, so --max-cost and --max-tokens cannot work")
        return Stop("cap", self._budget.reached(self.spent()))

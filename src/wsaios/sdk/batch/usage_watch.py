"""Follow the tokens and cost of a batch run."""

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.usage import Spend


class UsageWatch:
    """Polls the core for what the batch has used in this run. `before` is what its earlier runs used."""

    def __init__(self, wiring: Wiring, before: Spend) -> None:
        self._loop = wiring.loop
        self._before = self._spent = before

    def spent(self) -> Spend:
        """Return what the batch has used, including its earlier runs."""
        if self._loop.core is not None:
            self._spent = self._before + self._loop.core.spending.watched
        return self._spent

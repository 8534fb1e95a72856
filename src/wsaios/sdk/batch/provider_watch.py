"""Follow the circuit breakers of a batch run, and tell the user when the batch is held and when it continues."""

from collections.abc import Callable

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.batch_definition import STOP
from wsaios.kernel.ports.engine import Cause
from wsaios.sdk.batch.error_counts import one_line
from wsaios.sdk.batch.plan import BatchPlan


class ProviderWatch:
    """Polls the core's circuit breakers. `held` is whether the batch was held for an outage at the last check."""

    def __init__(self, wiring: Wiring, plan: BatchPlan, batch: int, note: Callable[[str], None]) -> None:
        self._loop = wiring.loop
        self._timeout_s = plan.request.outage_timeout_s
        self._batch = batch
        self._note = note
        self.held = False

    def check(self) -> None:
        """Report a change to the user."""
        core = self._loop.core
        batch = None if core is None else core.table.batches.get(self._batch)
        if core is None or (batch is not None and STOP in batch.meta):
            return
        fault = core.cycle.breakers.holding(self._batch)
        if fault is not None and fault.cause == Cause.OUTAGE and not self.held:
            self.held = True
            error = one_line(str(fault.failure))
            self._note(f"the provider is not answering; holding the batch for up to {self._timeout_s:g} s: {error}")
        elif fault is None and self.held:
            self.held = False
            self._note("the batch continues")

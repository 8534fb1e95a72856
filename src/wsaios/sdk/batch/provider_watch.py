"""Follow the circuit breakers of a batch run, and tell the user when the batch is held and when it continues."""

from collections.abc import Callable

from wsaios.bootstrap.wiring import Wiring
from wsaios.kernel.ports.engine import Cause
from wsaios.sdk.batch.error_counts import one_line
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.summary import Stop


class ProviderWatch:
    """Polls the core's circuit breakers. `held` is whether the batch was held for an outage at the last check."""

    def __init__(self, wiring: Wiring, plan: BatchPlan, note: Callable[[str], None]) -> None:
        self._loop = wiring.loop
        self._timeout_s = plan.request.outage_timeout_s
        self._note = note
        self.held = False

    def check(self) -> Stop | None:
        """Report a change to the user. Return why the run must stop, or None."""
        if self._loop.core is None:
            return None
        breakers = self._loop.core.cycle.breakers
        if breakers.stop is not None:
            reason, failure = breakers.stop
            return Stop("account" if reason == Cause.ACCOUNT else "outage", one_line(str(failure)))
        fault = breakers.holding()
        if fault is not None and fault.cause == Cause.OUTAGE and not self.held:
            self.held = True
            error = one_line(str(fault.failure))
            self._note(f"the provider is not answering; holding the batch for up to {self._timeout_s:g} s: {error}")
        elif fault is None and self.held:
            self.held = False
            self._note("the batch continues")
        return None

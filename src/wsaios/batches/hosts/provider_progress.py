"""Tell the user about a batch's batches at the provider, and find out when a run with `no_wait` may end."""

from collections.abc import Callable, Sequence
from typing import Final

from wsaios.kernel.batches.batch_definition import Stop
from wsaios.kernel.providers.provider_batch import ProviderBatchView
from wsaios.kernel.reports.batch_progress import BatchProgress
from wsaios.kernel.reports.views import amount

WAITING: Final = "waiting"
"""The reason of the stop with which `no_wait` ends a run. The batch itself goes on."""
_QUIET_TICKS: Final = 3


class ProviderProgress:
    """Notes each change of a state, and each further tenth of a batch's rows."""

    def __init__(self, note: Callable[[str], None], *, no_wait: bool) -> None:
        self._note = note
        self._no_wait = no_wait
        self._seen: dict[str, tuple[str, int]] = {}
        self._ticks = 0
        self._awaits_others = False
        self.batches: Sequence[ProviderBatchView] = ()

    def report(self, progress: BatchProgress) -> None:
        """Note what has changed."""
        if progress.awaits_others and not self._awaits_others:
            self._awaits_others = True
            self._note(
                "some rows are already at the provider; waiting for their answers, so that none is paid for twice"
            )
        self.batches = [batch for batch in progress.view.provider_batches if batch.id]
        for batch in self.batches:
            state = batch.state, 10 * batch.done // batch.rows
            if self._seen.get(batch.id) != state:
                self._seen[batch.id] = state
                self._note(f"provider batch {batch}")

    def stop(self, progress: BatchProgress) -> Stop | None:
        """Return the stop for a run that does not wait, once it has nothing else to do."""
        self._ticks = self._ticks + 1 if self._no_wait and progress.waits_for_provider else 0
        if self._ticks < _QUIET_TICKS:
            return None
        left = amount(progress.view.rows - progress.view.done, "row")
        return Stop(WAITING, f"the provider has not finished yet; {left} to go")

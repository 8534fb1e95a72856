"""Give the calls of a local lane their GPUs before they start."""

from collections.abc import Callable

from wsaios.engines.gpus import GPU, Gpus
from wsaios.engines.invoke.execution import Execution, Lane
from wsaios.engines.invoke.outcomes import stopped
from wsaios.engines.local.tracker import Tracker


class GpuQueue:
    """Holds a call back until it has its GPUs, and is its `Lane` until then.

    The scheduler only keeps the sum within the lane's amount. Three calls of 0.6 fit into a sum of 2, but not on two
    GPUs, so one of them waits here.
    """

    def __init__(self, count: int, lane: Lane, tracker: Tracker) -> None:
        self._gpus = Gpus(count)
        self._lane = lane
        self._tracker = tracker
        self._holding: list[Execution] = []
        self._waiting: dict[Execution, tuple[Lane, Callable[[], object]]] = {}

    def add(self, run: Execution, proceed: Callable[[], object]) -> None:
        """Call `proceed` once this call has its GPUs."""
        self._waiting[run] = run.lane, proceed
        run.lane = self
        self.advance()

    def advance(self) -> None:
        """Free the GPUs of the calls that have ended, and give them to the oldest calls that fit."""
        for run in [holder for holder in self._holding if holder.closed]:
            self._holding.remove(run)
            self._gpus.release(run.attempts[0].gpus, amount_of(run))
        for run in list(self._waiting):
            if run.closed:
                del self._waiting[run]
            elif gpus := self._gpus.find(amount_of(run)):
                self._gpus.take(gpus, amount_of(run))
                self._holding.append(run)
                for attempt in run.attempts:
                    attempt.gpus = gpus
                run.lane, proceed = self._waiting.pop(run)
                proceed()

    def begin(self, run: Execution) -> bool:
        """Pass a call to the lane."""
        return self._lane.begin(run)

    def cancel(self, run: Execution) -> None:
        """Cancel a call that is waiting."""
        run.cancelled = True
        self._tracker.finish(run, stopped(run, run.attempts))

    def recall(self, *, whole: bool) -> None:
        """With `whole`, return the calls that have not started to the scheduler."""
        if whole:
            for run in self._waiting:
                self._tracker.report_unfinished(run, None)

    def overdue(self, run: Execution) -> None:
        """Do nothing: a call's timeout begins when it has its GPUs."""

    async def checkpoint(self, run: Execution) -> None:
        """Do nothing: a waiting call has no checkpoints."""


def amount_of(run: Execution) -> int:
    """Return how many millionths of a GPU a call holds."""
    return dict(run.work.resources).get(GPU, 0)

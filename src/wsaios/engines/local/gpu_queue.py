"""Give the calls of a local lane their GPUs before they start."""

import threading
from collections.abc import Callable
from typing import Protocol

from wsaios.engines.gpus import Gpus
from wsaios.engines.invoke.execution import Execution, Lane
from wsaios.engines.invoke.outcomes import stopped
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.tasks.limit import GPU, MILLION, shown
from wsaios.system.gpus import VISIBLE_DEVICES, visible_gpus


class GpuQueue:
    """Holds a call back until it has its GPUs, and is its `Lane` until then.

    The scheduler only keeps the sum within the lane's amount. Three calls of 0.6 fit into a sum of 2, but not on two
    GPUs, so one of them waits here.
    """

    def __init__(self, count: int, tracker: Tracker) -> None:
        self._gpus = Gpus(count)
        self._tracker = tracker
        self._holding: list[Execution] = []
        self._waiting: dict[Execution, tuple[Lane, Callable[[], object]]] = {}
        tracker.before_flush.append(self.advance)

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
                self._proceed(run)

    def _proceed(self, run: Execution) -> None:
        run.lane, proceed = self._waiting.pop(run)
        proceed()

    def begin(self, run: Execution) -> bool:
        """Pass a waiting call to its lane."""
        lane, _ = self._waiting[run]
        return lane.begin(run)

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


class GpuLimits(Protocol):
    """The scheduler's limits on GPUs."""

    def cover(self, work: Work) -> bool:
        """Return whether a limit counts the GPUs of a call that has been dispatched."""

    def share(self, lane: str, count: int) -> None:
        """Limit a lane, together with the others that are named here, to the machine's `count` GPUs."""


class MachineGpuQueue(GpuQueue):
    """Shares the machine's visible GPUs between the lanes that declare none.

    It looks for them in a thread, so create it when the first call needs one. Once the scheduler knows their number,
    it dispatches only the calls that fit.
    """

    def __init__(self, tracker: Tracker, limits: GpuLimits) -> None:
        super().__init__(0, tracker)
        self._limits = limits
        self._is_searching = True
        self._unchecked: list[Execution] = []
        mailbox = tracker.mailbox(self._on_found)
        threading.Thread(target=lambda: mailbox.post(len(visible_gpus())), name="wsaios-gpus", daemon=True).start()

    def add(self, run: Execution, proceed: Callable[[], object]) -> None:
        """Call `proceed` once this call has its GPUs, or return the call to the scheduler."""
        self._unchecked.append(run)
        super().add(run, proceed)

    def advance(self) -> None:
        """Assign the GPUs once they are known, and decide about the new calls that got none."""
        if self._is_searching:
            return
        runs = self._unchecked
        self._unchecked = []
        if self._gpus.count:
            for lane in dict.fromkeys(run.work.lane for run in runs):
                self._limits.share(lane, self._gpus.count)
        super().advance()
        for run in runs:
            if run in self._waiting:
                self._settle_unserved(run)

    def _on_found(self, count: int) -> None:
        self._gpus.count = count
        self._is_searching = False
        self.advance()

    def _settle_unserved(self, run: Execution) -> None:
        if self._gpus.count:
            # Unless the call only waits for fractions to fit, the scheduler should order it among the waiting tasks.
            if not self._limits.cover(run.work) or amount_of(run) > self._gpus.count * MILLION:
                self._tracker.report_unfinished(run, None)
        elif self._limits.cover(run.work):
            # The user's limit counts devices that NVML doesn't show.
            self._proceed(run)
        else:
            self._tracker.report_lacking(run, _no_gpu_reason(run))


def _no_gpu_reason(run: Execution) -> str:
    need = f"{run.work.handler!r} needs {GPU} ({shown(amount_of(run))}), but this machine shows no NVIDIA GPU"
    return (
        f"{need}; check its driver and {VISIBLE_DEVICES} and restart, "
        f"or declare other GPUs in the resources of lane {run.work.lane!r}"
    )


def amount_of(run: Execution) -> int:
    """Return how many millionths of a GPU a call holds."""
    return dict(run.work.resources).get(GPU, 0)

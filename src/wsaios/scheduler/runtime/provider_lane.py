"""Connect the lane of provider batches to the loop. Its runner is created only when a batch needs it.

A *job* is one provider batch: rows that are sent together to a provider's batch API.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.providers.provider_batch import PROVIDER_LANE
from wsaios.scheduler.core.core import Core


class JobRunner(Protocol):
    """Runs attempts in providers' batches, and follows those that the ledger lists."""

    def adopt(self) -> None:
        """Tell a new core which attempts are at a provider, and follow their jobs."""

    def submit(self, works: Sequence[Work]) -> None:
        """Accept attempts."""

    def wake(self) -> None:
        """Check whether any job has to be cancelled, or any attempts have to be given back."""

    def waits(self, batch: int) -> bool:
        """Return whether a batch has jobs, and nothing can be sent or collected until the provider has answered."""

    def problem(self, batch: int) -> str | None:
        """Return the error of the provider's batch API that holds a batch up, if any."""

    async def stop(self, grace_s: float) -> None:
        """Stop following the jobs, after cancelling those whose batches have ended."""


class ProviderLane:
    """Passes the rows that go to providers' batch APIs to a `JobRunner`, which it creates on first use.

    Attributes:
        create: Returns the runner; None in a process that cannot call providers.
        grace_s: How long `stop` waits for requests that are in progress.
    """

    def __init__(self) -> None:
        self.create: Callable[[], JobRunner] | None = None
        self.grace_s = 0.0
        self._runner: JobRunner | None = None
        self._stopping = False

    def adopt(self, core: Core) -> None:
        """Resume tracking the provider batches that a new core has found in the ledger, if there are any."""
        if core.provider_jobs.adopts and (runner := self._ensure_runner()) is not None:
            runner.adopt()

    def divert(self, works: list[Work]) -> list[Work]:
        """Pass the work of the provider lane to the runner, and return the other work.

        Work that arrives during `stop` is left to the next leader.
        """
        for_provider = [work for work in works if work.lane == PROVIDER_LANE]
        if not for_provider:
            return works
        if not self._stopping and (runner := self._ensure_runner()) is not None:
            runner.submit(for_provider)
        return [work for work in works if work.lane != PROVIDER_LANE]

    def committed(self, effects: Effects) -> None:
        """Wake the runner after a commit that has cancelled attempts, or has paused or stopped work."""
        if self._runner is not None and (effects.cancels or effects.recalls):
            self._runner.wake()

    def waits(self, batch: int) -> bool:
        """Return whether a batch only waits for its provider."""
        return self._runner is not None and self._runner.waits(batch)

    def problem(self, batch: int) -> str | None:
        """Return the error of the provider's batch API that holds a batch up, if any."""
        return None if self._runner is None else self._runner.problem(batch)

    async def stop(self, core: Core | None) -> None:
        """Stop the runner. The jobs go on at their providers, and the next leader adopts them."""
        jobs = () if core is None else core.cycle.provider_rows.jobs.values()
        if core is not None and any(job.batch not in core.table.batches and not job.settled for job in jobs):
            # A batch has ended while its jobs are open, for example because a client cancelled it while no scheduler
            # was running. There may be no runner yet, so create one, which cancels those jobs when it stops.
            self._ensure_runner()
        runner = self._runner
        self._runner = None
        self._stopping = True
        try:
            if runner is not None:
                await runner.stop(self.grace_s)
        finally:
            self._stopping = False

    def _ensure_runner(self) -> JobRunner | None:
        if self._runner is None and self.create is not None and not self._stopping:
            self._runner = self.create()
        return self._runner

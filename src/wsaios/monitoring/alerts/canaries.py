"""Find the canary versions of workflows whose runs fail."""

from collections import OrderedDict, deque
from collections.abc import Iterable
from typing import Final

from wsaios.config.sections.alerts import DegradeConfig
from wsaios.kernel.monitoring.alert import Rollback
from wsaios.kernel.workflows.rollout import Rollout
from wsaios.kernel.workflows.run import Published, Run, RunState

_RUNS: Final = 100
_VERSIONS: Final = 1000


class Canaries:
    """Remembers how the latest runs of the most recently used workflow versions ended."""

    def __init__(self) -> None:
        self._failed: OrderedDict[str, deque[bool]] = OrderedDict()

    def finished(self, runs: Iterable[Run]) -> None:
        """Record finished runs. Cancelled ones say nothing about their version."""
        for run in runs:
            if run.state != RunState.CANCELLED:
                self._failed.setdefault(run.version, deque(maxlen=_RUNS)).append(run.state == RunState.FAILED)
                self._failed.move_to_end(run.version)
                if len(self._failed) > _VERSIONS:
                    self._failed.popitem(last=False)

    def failing(
        self, workflow: Published, config: DegradeConfig, rollout: Rollout | None = None
    ) -> tuple[Rollback, str] | None:
        """Return the rollback that a workflow needs, and its cause; None if it has no failing canary.

        The stable version is that of its `rollout`, or else the oldest one in the route. A canary that fails no more
        often than that is not to blame. A rollout ends with the rollback, so its canary is not restored: nothing would
        judge it.
        """
        runs = {
            published.number: self._failed.get(published.version, ())
            for published in workflow.versions
            if published.number in workflow.route
        }
        rates = {number: sum(failed) / max(1, len(failed)) for number, failed in runs.items()}
        staged = rollout.stable if rollout is not None and not rollout.ended and rollout.stable in runs else None
        stable = staged or min(runs)
        for number, failed in runs.items():
            if len(failed) >= config.canary_runs and rates[number] > max(config.canary_error_rate, rates[stable]):
                cause = f"{sum(failed)} of the last {len(failed)} runs of v{number} failed"
                return Rollback(dict(workflow.route), stable, restore=staged is None), cause
        return None

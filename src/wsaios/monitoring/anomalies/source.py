"""`Anomalies`: the source of alerts that feeds the detectors from a scheduler's samples."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from wsaios.config.sections.anomalies import AnomaliesConfig
from wsaios.kernel.ports.events import Closed
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.run import Run, RunState
from wsaios.monitoring.alerts.source import Condition, Sample, Source
from wsaios.monitoring.anomalies.failures import Failures
from wsaios.monitoring.anomalies.lane_forecasts import LaneForecasts, Train
from wsaios.monitoring.anomalies.overdue import Overdue, Running
from wsaios.monitoring.anomalies.resources import Resources, Usage

_SUCCEEDED: Final = int(State.SUCCEEDED)
_RUNNING: Final = int(State.RUNNING)
_FAILED: Final = frozenset({int(State.FAILED), int(State.LOST)})
_DURATIONS_PER_SAMPLE: Final = 20
"""Of one handler. More would slow short tasks, and say little more."""


class Anomalies(Source):
    """All detectors. `runs` returns the unfinished workflow runs, and `usage` measures CPU and memory."""

    def __init__(
        self,
        config: AnomaliesConfig,
        runs: Callable[[], Iterable[Run]],
        usage: Callable[[], Iterable[Usage]],
        train: Train,
    ) -> None:
        self._config = config
        self._runs = runs
        self._usage = usage
        self._overdue = Overdue(config.overdue)
        self._failures = Failures(config.failures)
        self._resources = Resources(config.resources)
        self._forecasts = LaneForecasts(config.forecast, train)
        self._examined: list[Condition] = []
        self._examine_at_s = 0.0
        self.reads_finished = config.overdue.enabled or config.failures.enabled
        self.reads_running = config.overdue.enabled

    def run_finished(self, run: Run) -> None:
        """Learn from a workflow run. Cancelled runs say nothing."""
        subject = _workflow(run)
        if run.state == RunState.FAILED:
            self._failures.failed(subject, run.failure.kind if run.failure else "no cause", run.ended_us / 1e6)
        elif run.state == RunState.SUCCEEDED:
            self._failures.succeeded(subject)
            # A retried run has waited for its operator.
            if not run.tries:
                self._overdue.succeeded(subject, (run.ended_us - run.created_us) / 1e6)

    def check(self, sample: Sample) -> list[Condition]:
        """Return the anomalies that hold now."""
        config = self._config
        self._tasks_finished(sample.finished)
        if sample.now_s >= self._examine_at_s:
            self._examine_at_s = sample.now_s + config.interval_s
            self._examined = [
                *(self._overdue.check(self._running(sample)) if config.overdue.enabled else ()),
                *(self._resources.check(self._usage()) if config.resources.enabled else ()),
            ]
        return [
            *self._examined,
            *(self._failures.check(sample.now_s) if config.failures.enabled else ()),
            *(self._forecasts.check(sample.now_s, sample.lanes) if config.forecast.enabled else ()),
        ]

    def _tasks_finished(self, finished: Sequence[Closed]) -> None:
        successes: Counter[str] = Counter()
        for closed in finished:
            outcome = closed.outcome
            handler = closed.handler
            if outcome.state in _FAILED:
                cause = outcome.failure.kind if outcome.failure else "no cause"
                self._failures.failed(f"handler:{handler}", cause, outcome.ended_us / 1e6)
                successes[handler] = 0
            elif outcome.state == _SUCCEEDED and successes[handler] < _DURATIONS_PER_SAMPLE:
                successes[handler] += 1
                self._failures.succeeded(f"handler:{handler}")
                starts_us = [at_us for state, at_us, *_ in outcome.body.history if state == _RUNNING]
                if starts_us:
                    self._overdue.succeeded(f"handler:{handler}", (outcome.ended_us - starts_us[-1]) / 1e6)

    def _running(self, sample: Sample) -> Iterator[Running]:
        for task in sample.running:
            yield Running(f"handler:{task.handler}", "task", task.id, sample.now_s - task.since_us / 1e6)
        for run in self._runs():
            if run.state == RunState.RUNNING and not run.tries:
                yield Running(_workflow(run), "run", run.id, sample.now_s - run.created_us / 1e6)


def _workflow(run: Run) -> str:
    return f"workflow:{run.name}" if run.tenant == DEFAULT_TENANT else f"workflow:{run.name} of {run.tenant}"

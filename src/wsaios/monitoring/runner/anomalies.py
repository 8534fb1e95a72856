"""Connect the anomaly detectors to a scheduler."""

from collections.abc import Iterable

from wsaios.bootstrap.wiring import Wiring
from wsaios.config.sections.anomalies import AnomaliesConfig
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.workflows.run import Run
from wsaios.monitoring.alerts.source import Condition, Sample, Source
from wsaios.monitoring.anomalies.process_usage import ProcessUsage
from wsaios.monitoring.anomalies.resources import Usage
from wsaios.monitoring.anomalies.source import Anomalies
from wsaios.monitoring.anomalies.trainer import train_in_child


class AnomalyWatch(Source):
    """A source of alerts, and the recorder of finished runs. It costs nothing until it is configured."""

    def __init__(self, wiring: Wiring) -> None:
        self._wiring = wiring
        self._process = ProcessUsage()
        self._config: AnomaliesConfig | None = None
        self._detectors: Anomalies | None = None
        self._recording = False

    @property
    def enabled(self) -> bool:
        """Whether any detector may run."""
        return self._detectors is not None

    def configure(self, config: AnomaliesConfig | None) -> None:
        """Use these settings. If they differ from the previous ones, the detectors learn anew."""
        if config == self._config:
            return
        self._config = config
        self._detectors = None
        self.reads_finished = self.reads_running = False
        if config is not None and config.enabled:
            self._detectors = Anomalies(config, self._runs, self._usage, train_in_child)
            self.reads_finished = self._detectors.reads_finished
            self.reads_running = self._detectors.reads_running
            if not self._recording:
                self._recording = True
                self._wiring.loop.recorders.add(self)

    def check(self, sample: Sample) -> Iterable[Condition]:
        """Return the anomalies that hold now."""
        return () if self._detectors is None else self._detectors.check(sample)

    def committed(self, effects: Effects, seconds: float | None) -> None:
        """Record a commit."""
        del seconds
        if self._detectors is not None:
            for run in effects.runs:
                self._detectors.run_finished(run)

    def _runs(self) -> Iterable[Run]:
        return self._wiring.service.work.runs()

    def _usage(self) -> list[Usage]:
        measured = self._process.measure()
        source = self._wiring.service.workers.source
        if source is not None:
            for worker in source.workers().items:
                if worker.state != "stopped":
                    subject = f"worker:{worker.id}"
                    measured += [Usage("cpu", subject, worker.cpu), Usage("memory", subject, worker.memory)]
        return measured

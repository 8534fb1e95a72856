"""Find lanes whose queue length or latency is well above its forecast."""

from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from typing import Final

from wsaios.config.sections.anomalies import ForecastConfig
from wsaios.monitoring.alerts.source import Condition, LaneSample
from wsaios.monitoring.anomalies.lstm import Lstm, Weights
from wsaios.monitoring.anomalies.residuals import Residuals, Smoothing

Train = Callable[[Sequence[float], int], Future[Weights]]
"""Starts training an LSTM on values with a season."""
_PRIMING_STEPS: Final = 64
"""A new LSTM is shown this many of the latest values, to set its state."""


class _Series:
    def __init__(self, config: ForecastConfig, min_rise: float) -> None:
        self.residuals = Residuals(Smoothing(config.season), config, min_rise)
        self.history: deque[float] = deque(maxlen=config.train_steps if config.model == "lstm" else 0)
        self.untrained_steps = 0


class LaneForecasts:
    """Averages samples into steps, and judges each step. Smoothing stands in for an LSTM that is not trained yet."""

    def __init__(self, config: ForecastConfig, train: Train) -> None:
        self._config = config
        self._train = train
        self._series: dict[tuple[str, str], _Series] = {}
        self._sums: dict[tuple[str, str], float] = defaultdict(float)
        self._samples = 0
        self._step_end_s: float | None = None
        self._training: tuple[_Series, Future[Weights]] | None = None
        self._found: list[Condition] = []
        self._failed: list[Condition] = []

    def check(self, now_s: float, lanes: Mapping[str, LaneSample]) -> list[Condition]:
        """Add a sample, and return the conditions of the latest complete step."""
        for lane, sample in lanes.items():
            self._sums["queue_length", lane] += sample.queued
            self._sums["latency", lane] += sample.latency_s * 1000
        self._samples += 1
        step_s = self._config.step_s
        if self._step_end_s is None:
            self._step_end_s = now_s + step_s
        elif now_s >= self._step_end_s:
            # Steps keep their grid, or a season would drift.
            self._step_end_s += step_s * (1 + (now_s - self._step_end_s) // step_s)
            judged = [self._judge(*key, total / self._samples) for key, total in self._sums.items()]
            self._found = [condition for condition in judged if condition is not None]
            self._samples = 0
            self._sums.clear()
        if self._config.model == "lstm":
            self._keep_trained()
        return self._found + self._failed

    def _judge(self, metric: str, lane: str, value: float) -> Condition | None:
        config = self._config
        min_rise, unit = (config.min_latency_ms, "ms") if metric == "latency" else (config.min_queue_length, "tasks")
        if (metric, lane) not in self._series:
            self._series[metric, lane] = _Series(config, min_rise)
        series = self._series[metric, lane]
        series.history.append(value)
        series.untrained_steps += 1
        expected, tolerance, anomalous = series.residuals.observe(value)
        if not anomalous:
            return None
        message = f"{metric.replace('_', ' ')} is {value:,.0f} {unit}, and the forecast was {max(0, expected):,.0f}"
        return Condition(f"{metric}_forecast", f"lane:{lane}", message, value, expected + tolerance, config.degrades)

    def _keep_trained(self) -> None:
        """Train one series at a time."""
        config = self._config
        if self._training is None:
            series = max(self._series.values(), key=lambda series: series.untrained_steps, default=None)
            if series is not None and series.untrained_steps >= config.train_steps:
                self._training = series, self._train(list(series.history), config.season)
                series.untrained_steps = 0
        elif self._training[1].done():
            (series, future) = self._training
            self._training = None
            self._failed = []
            if (error := future.exception()) is not None:
                self._failed = [Condition("lstm_training", "", f"the LSTM could not be trained: {error}")]
                return
            lstm = Lstm(future.result(), config.train_steps + series.untrained_steps - _PRIMING_STEPS)
            for value in list(series.history)[-_PRIMING_STEPS:]:
                lstm.learn(value)
            series.residuals.forecaster = lstm

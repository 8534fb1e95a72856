"""Find the anomalies in a recorded series."""

from collections.abc import Sequence
from datetime import datetime
from itertools import groupby

import msgspec

from wsaios.config.sections.anomalies import MIN_TRAINING_STEPS, ForecastConfig, require_torch
from wsaios.kernel.errors import InvalidInput
from wsaios.monitoring.anomalies.lstm import Lstm
from wsaios.monitoring.anomalies.residuals import WARM_UP_STEPS, Forecaster, Residuals, Smoothing


class Series(msgspec.Struct, frozen=True):
    """Values at regular times, oldest first."""

    name: str
    times: list[datetime]
    values: list[float]


class Anomaly(msgspec.Struct, frozen=True):
    """A period in which an alert would have been firing.

    Attributes:
        resolved_at: None if the series ends first.
        value: The value at `fired_at`, whose forecast was `expected`.
    """

    fired_at: datetime
    resolved_at: datetime | None
    value: float
    expected: float


class Findings(msgspec.Struct, frozen=True):
    """The anomalies of one series. The values before `judged_from` were only learned."""

    series: str
    points: int
    judged_from: datetime
    anomalies: list[Anomaly]


def first_judged(config: ForecastConfig) -> int:
    """Return the index of the first value that can be an anomaly."""
    return max(WARM_UP_STEPS + max(1, config.season), config.train_steps if config.model == "lstm" else 0)


def default_train_steps(points: int) -> int:
    """Return how many of a series' first points train the LSTM, unless the user says."""
    return max(MIN_TRAINING_STEPS, points // 3)


def find_anomalies(series: Series, config: ForecastConfig) -> Findings:
    """Replay a series, in which each value is judged by the earlier ones only.

    Raises:
        InvalidInput: the series is too short.
        MissingExtra: the LSTM needs torch.
    """
    first = first_judged(config)
    values = series.values
    if len(values) <= first:
        raise InvalidInput(series.name, f"has {len(values):,} points, and the forecaster needs more than {first:,}")
    residuals = Residuals(_forecaster(values, config), config)
    verdicts = [residuals.observe(value) for value in values]
    anomalies = []
    for anomalous, group in groupby(range(first, len(values)), lambda index: verdicts[index].anomalous):
        if anomalous:
            steps = list(group)
            start = steps[0]
            end = steps[-1] + 1
            resolved_at = series.times[end] if end < len(values) else None
            anomalies.append(Anomaly(series.times[start], resolved_at, values[start], verdicts[start].expected))
    return Findings(series.name, len(values), series.times[first], anomalies)


def _forecaster(values: Sequence[float], config: ForecastConfig) -> Forecaster:
    if config.model == "smoothing":
        return Smoothing(config.season)
    require_torch()
    from wsaios.monitoring.anomalies.lstm_training import train  # noqa: PLC0415  # needs an optional extra

    return Lstm(train(values[: config.train_steps], config.season))

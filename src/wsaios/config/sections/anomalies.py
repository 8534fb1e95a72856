"""The ``[anomalies]`` table: alerts about what is unusual, rather than above a fixed threshold."""

from importlib.util import find_spec
from typing import Annotated, Final, Literal

import msgspec

from wsaios.config.convert import convert
from wsaios.kernel.errors import InvalidInput, MissingExtra

_Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e8)]
_Sigmas = Annotated[float, msgspec.Meta(gt=0, le=100)]
_Count = Annotated[int, msgspec.Meta(ge=1, le=100_000)]
_Amount = Annotated[float, msgspec.Meta(ge=0, le=1e15)]
MIN_TRAINING_STEPS: Final = 100


class Detector(msgspec.Struct, frozen=True):
    """The settings that every detector has.

    Attributes:
        enabled: Whether the detector runs.
        degrades: Whether its alert leads to degraded mode, where that is configured.
    """

    enabled: bool = True
    degrades: bool = False


class OverdueConfig(Detector, frozen=True):
    """Work is overdue once its running time exceeds all three of `sigmas`, `factor` and `min_s`.

    Attributes:
        sigmas: Standard deviations above the usual time, on a log scale.
        factor: A multiple of the usual time.
        min_s: Work that has run for less than this is never overdue.
        warm_up: The successes of a handler or workflow that are needed to know its usual time.
    """

    sigmas: _Sigmas = 4.0
    factor: Annotated[float, msgspec.Meta(ge=1, le=1e6)] = 2.0
    min_s: _Seconds = 60.0
    warm_up: _Count = 5


class FailuresConfig(Detector, frozen=True):
    """Repeated failures of a handler or workflow are an anomaly until its next success.

    Attributes:
        count: The number of failures in a row that make an anomaly.
        forget_s: The anomaly also ends when there has been no failure for this long.
    """

    count: _Count = 3
    forget_s: _Seconds = 900.0


class ResourcesConfig(Detector, frozen=True):
    """CPU or memory use is an anomaly when it stays above its baseline.

    Attributes:
        sigmas: How many standard deviations above the baseline a sample must be.
        samples: The number of such samples in a row that make an anomaly.
        min_rise: A value must also exceed the baseline by this share of it.
        min_cpu: CPU use up to this share is never an anomaly.
        warm_up: The samples that are needed to know the baseline.
    """

    sigmas: _Sigmas = 2.0
    samples: _Count = 6
    min_rise: _Amount = 0.1
    min_cpu: Annotated[float, msgspec.Meta(ge=0, le=1)] = 0.5
    warm_up: _Count = 30


class ForecastConfig(Detector, frozen=True):
    """A series is an anomaly when it stays far from its forecast.

    With a `season`, smoothing is Holt-Winters without a trend. The LSTM has 16 units. It's trained in a child process,
    and smoothing is used until it's ready.

    Attributes:
        model: The forecaster: exponential smoothing, or an LSTM, which needs the extra ``lstm``.
        sigmas: How many standard deviations from its forecast a step must be.
        steps: The number of such steps in a row that make an anomaly.
        season: The steps after which the series repeats itself; 0 if it does not.
        train_steps: The LSTM is trained on this many steps, and again whenever as many have passed.
        step_s: A step of a lane's series is the mean over this time.
        min_queue_length, min_latency_ms: A lane's series must also exceed its forecast by this much.
    """

    model: Literal["smoothing", "lstm"] = "smoothing"
    sigmas: _Sigmas = 2.0
    steps: _Count = 4
    season: Annotated[int, msgspec.Meta(ge=0, le=100_000)] = 0
    train_steps: Annotated[int, msgspec.Meta(ge=MIN_TRAINING_STEPS, le=100_000)] = 1440
    step_s: Annotated[float, msgspec.Meta(ge=0.01, le=86_400)] = 60.0
    min_queue_length: _Amount = 100.0
    min_latency_ms: _Amount = 100.0


class AnomaliesConfig(msgspec.Struct, frozen=True):
    """The detectors of anomalies.

    They raise the alerts ``overdue`` and ``failures`` for a handler or workflow, ``cpu`` and ``memory`` for the
    scheduler's process or a remote worker's whole machine, and ``queue_length_forecast`` and ``latency_forecast`` for a
    lane.

    Baselines are kept in memory, and learned again after a restart, a failover or an edit to this table. A workflow
    run's duration includes its waits and pauses, and retried runs are never overdue. Each detector remembers its last
    1,000 subjects, and sees at most 5,000 finished tasks in a sample.

    Attributes:
        enabled: Whether any detector runs.
        interval_s: How often running work, CPU and memory are examined.
    """

    enabled: bool = True
    interval_s: Annotated[float, msgspec.Meta(ge=0.01, le=3600)] = 10.0
    overdue: OverdueConfig = OverdueConfig()
    failures: FailuresConfig = FailuresConfig()
    resources: ResourcesConfig = ResourcesConfig()
    forecast: ForecastConfig = ForecastConfig()


def anomalies_config(path: str, section: object) -> AnomaliesConfig:
    """Validate the ``anomalies`` section. Raises `InvalidInput` with the path of the offending key."""
    config = convert(path, section, AnomaliesConfig)
    if config.enabled and config.forecast.enabled and config.forecast.model == "lstm":
        try:
            require_torch()
        except MissingExtra as error:
            raise InvalidInput(f"{path}.forecast.model", str(error)) from None
    return config


def require_torch() -> None:
    """Raise `MissingExtra` unless torch is installed, without importing it."""
    if find_spec("torch") is None:
        raise MissingExtra("torch, which the LSTM forecaster needs,", "lstm")

"""Find CPU and memory use that is well above its baseline.

A bare rule of 2 sigma flags one normal sample in 44, and on an idle machine every change. So a value must also stay
high, and exceed the baseline by a margin that matters.
"""

from collections.abc import Iterable, Iterator
from typing import Final, Literal, NamedTuple

from wsaios.config.sections.anomalies import ResourcesConfig
from wsaios.monitoring.alerts.source import Condition
from wsaios.monitoring.anomalies.statistics import Baseline, Recent, Streak

_MEMORY: Final = 360


class Usage(NamedTuple):
    """One measurement. `value` is a share, unless it has a `unit`."""

    name: Literal["cpu", "memory"]
    subject: str
    value: float
    unit: str = ""


class Resources:
    """Keeps a baseline for each resource of each subject."""

    def __init__(self, config: ResourcesConfig) -> None:
        self._config = config
        self._series = Recent(lambda: (Baseline(_MEMORY), Streak(config.samples)))

    def check(self, measured: Iterable[Usage]) -> Iterator[Condition]:
        """Learn the measurements, and yield a condition for each that is an anomaly."""
        config = self._config
        for name, subject, value, unit in measured:
            baseline, streak = self._series.use(f"{name} {subject}")
            if baseline.count < config.warm_up:
                baseline.add(value)
                continue
            mean = baseline.mean
            limit = mean + max(config.sigmas * baseline.sigma, config.min_rise * mean)
            limit = max(limit, config.min_cpu) if name == "cpu" else limit
            # Clipped, so that the baseline takes long to accept an incident as normal.
            baseline.add(min(value, limit))
            if streak.observe(on=value > limit):
                now, usual = (f"{amount:,.0f} {unit}" if unit else f"{amount * 100:.0f} %" for amount in (value, mean))
                message = f"{'CPU' if name == 'cpu' else name} use is {now}, and the baseline is {usual}"
                yield Condition(name, subject, message, value, limit, config.degrades)

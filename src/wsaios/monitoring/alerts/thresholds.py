"""The built-in alerts: a lane's queue length, utilisation or latency is above a threshold."""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from typing import Final

from wsaios.config.sections.alerts import RULES, AlertsConfig
from wsaios.kernel.monitoring.alert import Alert
from wsaios.monitoring.alerts.source import Condition, LaneSample, Sample, Source

_AGREEING: Final = 0.8
"""The share of a period's samples that must agree, so that one outlier does not restart the period."""
_MESSAGES: Final = {
    "queue_length": "{value:,.0f} tasks wait in lane {lane!r}; the threshold is {above:,.0f}",
    "utilization": "{value:.0%} of the slots of lane {lane!r} are in use; the threshold is {above:.0%}",
    "latency": "tasks wait {value:,.0f} ms to start in lane {lane!r}; the threshold is {above:,.0f} ms",
}


class Debounce:
    """A flag that changes only after its input has mostly differed from it for some time."""

    def __init__(self) -> None:
        self.on = False
        self._differed: deque[tuple[float, bool]] = deque()

    def update(self, now_s: float, on_s: float, off_s: float, *, wanted: bool) -> bool:
        """Record the input and return the flag. It takes `on_s` to turn on, and `off_s` to turn off."""
        samples = self._differed
        samples.append((now_s, wanted != self.on))
        while samples and not samples[0][1]:
            samples.popleft()
        if samples and now_s - samples[0][0] >= (off_s if self.on else on_s):
            if wanted != self.on and sum(differed for _, differed in samples) >= _AGREEING * len(samples):
                self.on = wanted
                samples.clear()
            else:
                samples.popleft()
        return self.on


class Thresholds(Source):
    """Checks every lane against the rules in `config`.

    A condition degrades only while work above the bulk class suffers. Otherwise a large bulk batch would be held for
    no benefit, and would cause the next degradation as soon as it was released.
    """

    def __init__(self, config: AlertsConfig, firing: Iterable[Alert] = ()) -> None:
        """Continue the alerts that were `firing` under the previous leader."""
        self.config = config
        self._flags = defaultdict[tuple[str, str], tuple[Debounce, Debounce]](lambda: (Debounce(), Debounce()))
        self._backlog = defaultdict[tuple[str, str], Debounce](Debounce)
        for alert in firing:
            for flag in self._flags[alert.name, alert.subject]:
                flag.on = True

    def check(self, sample: Sample) -> Iterator[Condition]:
        """Yield the conditions that hold."""
        config = self.config
        for lane, load in sample.lanes.items():
            for name in RULES:
                rule = config.rule(name, lane)
                subject = f"lane:{lane}"
                if not rule.enabled:
                    self._flags.pop((name, subject), None)
                    continue
                values = _values(name, load if rule.batches else load.without_batches or load)
                fires, urgent = (
                    flag.update(sample.now_s, rule.for_s, config.clear_s, wanted=value > rule.above)
                    for flag, value in zip(self._flags[name, subject], values, strict=True)
                )
                if fires:
                    message = _MESSAGES[name].format(value=values[0], lane=lane, above=rule.above)
                    yield Condition(name, subject, message, values[0], rule.above, rule.degrades and urgent)

    def backlog(self, sample: Sample) -> Iterator[Condition]:
        """Yield the conditions that hold if the rows of all batches count. They fire no alert, but they add workers."""
        for lane, load in sample.lanes.items():
            for name in RULES:
                rule = self.config.rule(name, lane)
                subject = f"lane:{lane}"
                value = _values(name, load)[0]
                wanted = rule.enabled and load.without_batches is not None and value > rule.above
                if self._backlog[name, subject].update(sample.now_s, rule.for_s, self.config.clear_s, wanted=wanted):
                    message = _MESSAGES[name].format(value=value, lane=lane, above=rule.above)
                    yield Condition("backlog", subject, message, value, rule.above)


def _values(name: str, load: LaneSample) -> tuple[float, float]:
    """Return a rule's value for all tasks, and for those above the bulk class."""
    if name == "queue_length":
        return load.queued, load.urgent_queued
    if name == "latency":
        return load.latency_s * 1000, load.urgent_latency_s * 1000
    return load.utilization, load.utilization if load.urgent_queued else 0.0

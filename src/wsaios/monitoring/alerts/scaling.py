"""Decide how many workers a lane gets: double them during an alert or a backlog, and remove them slowly afterwards."""

import math
from collections import deque
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from wsaios.config.sections.alerts import RULES, AlertsConfig, ScaleConfig
from wsaios.kernel.reports.views import about, amount
from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.source import Condition, LaneSample, Sample

_HEADROOM: Final = 0.7
"""Scaling aims at this share of the utilisation threshold, so that a scale-in does not cause the next alert."""
_SMOOTHED: Final = 0.1
"""Utilisation is averaged over this share of `scale_in_s`, because a sample shows only one instant."""
_LONG_CALL_S: Final = 30.0
"""A call that has run for this long, or for `scale_in_s` if that is less, postpones a shared pool's scale-in."""
_MAX_POSTPONED_PERIODS: Final = 12


class PoolSize(NamedTuple):
    """The workers that a lane has, and the numbers between which it may scale.

    With `shared`, others start workers too, so the lane never scales below the size that it had before. They also
    choose which workers stop, and give their calls only a grace period.
    """

    size: int
    least: int
    most: int
    shared: bool = False


class Scaled(msgspec.Struct):
    """A lane that was scaled out to `size` workers, latest at `out_s` and for `alert`, and will return to `least`."""

    size: int
    least: int
    alert: str
    out_s: float
    changed_s: float


class Demand:
    """The peak of a lane's smoothed utilisation over a period.

    Attributes:
        postponed_s: Since when a scale-in has been due, but was postponed.
    """

    def __init__(self, now_s: float) -> None:
        self.since_s = now_s
        self.postponed_s: float | None = None
        self._peaks: deque[tuple[float, float]] = deque()

    def peak(self, utilization: float, now_s: float, period_s: float) -> float:
        """Record a sample, and return the peak of the last `period_s`."""
        peaks = self._peaks
        if peaks and period_s:
            before_s, mean = peaks[-1]
            utilization += (mean - utilization) * math.exp((before_s - now_s) / (period_s * _SMOOTHED))
        while peaks and peaks[-1][1] <= utilization:
            peaks.pop()
        peaks.append((now_s, utilization))
        while peaks[0][0] < now_s - period_s:
            peaks.popleft()
        return peaks[0][1]


class Scaling:
    """Keeps `scaled`, the wanted size of each lane that differs from its own, and records each change in `log`.

    Scaling in follows the stabilisation window of Kubernetes' HorizontalPodAutoscaler: the peak of a whole period
    decides.
    """

    def __init__(self, log: AlertLog, scaled: dict[str, Scaled]) -> None:
        self.scaled = scaled
        self._log = log
        self._demand: dict[str, Demand] = {}

    def step(
        self,
        config: AlertsConfig,
        sample: Sample,
        pools: Mapping[str, PoolSize],
        conditions: Mapping[str, Condition],
        backlog: Sequence[Condition] = (),
    ) -> None:
        """Decide for each lane in `pools`.

        `conditions` are those of the firing alerts, by id. `backlog` are those that add workers without an alert.
        """
        for lane in self.scaled.keys() - pools.keys():
            self._scale_in(lane, 0, "scaling is no longer configured", sample.now_s)
        for lane, pool in pools.items():
            load = sample.lanes.get(lane, LaneSample(0, 0))
            options = config.scale.get(lane, ScaleConfig())
            if (scaled := self.scaled.get(lane)) is not None:
                # The settings may have changed, or the previous leader had others.
                scaled.least = max(scaled.least, pool.least) if pool.shared else pool.least
                self._scale_in(lane, pool.most, "the maximum was lowered", sample.now_s)
            target = max(0.01, config.rule("utilization", lane).above * _HEADROOM)
            causes = [(key, condition) for key, condition in conditions.items() if condition.name in RULES]
            causes += [("", condition) for condition in backlog]
            causes = [(key, condition) for key, condition in causes if condition.subject == f"lane:{lane}"]
            if not causes:
                longest_call_s = _longest_call_s(lane, sample) if pool.shared else None
                self._when_calm(lane, load.utilization / target, longest_call_s, options, sample.now_s)
                continue
            self._demand.pop(lane, None)
            # With free slots, tasks wait for something that more workers would not give them, such as a rate limit.
            if load.utilization > target or (load.queued and not load.slots):
                self._scale_out(lane, pool, options, *causes[0], sample.now_s)

    def applied(self, lane: str, now_s: float) -> None:
        """Note that a lane has been given its wanted size. If that is its own size, nothing is left to undo."""
        if self.scaled[lane].size <= self.scaled[lane].least:
            del self.scaled[lane]
            self._log.undo(now_s, lambda action: action.kind == "scale_out" and action.target == f"lane:{lane}")

    def _scale_out(
        self, lane: str, pool: PoolSize, options: ScaleConfig, alert: str, cause: Condition, now_s: float
    ) -> None:
        before = self.scaled.get(lane)
        if before is not None and now_s - before.changed_s < options.cooldown_s:
            return
        size = pool.size if before is None else before.size
        wanted = min(pool.most, max(1, 2 * size))
        if wanted > size:
            own_size = size if pool.shared else pool.least
            least = before.least if before else own_size
            alert = alert or (before.alert if before else self._log.note(cause, now_s))
            self.scaled[lane] = Scaled(wanted, least, alert, now_s, now_s)
            self._log.record(alert, "scale_out", f"lane:{lane}", _change(size, wanted), cause.message, now_s)

    def _when_calm(
        self, lane: str, needed: float, longest_call_s: float | None, options: ScaleConfig, now_s: float
    ) -> None:
        """Scale in if the lane has `needed` only a share of its workers for a whole period.

        `longest_call_s` is the age of the oldest call that a scale-in could interrupt, if there is one. Such a call
        keeps one worker, and a long one postpones the scale-in for up to `_MAX_POSTPONED_PERIODS` more periods.
        """
        if lane not in self.scaled:
            return
        demand = self._demand.setdefault(lane, Demand(now_s))
        peak = demand.peak(needed, now_s, options.scale_in_s)
        scaled = self.scaled[lane]
        size = max(scaled.least, math.ceil(round(scaled.size * peak, 3)))
        if longest_call_s is not None:
            size = max(size, 1)
        if now_s - demand.since_s < options.scale_in_s or size >= scaled.size:
            demand.postponed_s = None
            return
        if longest_call_s is not None and longest_call_s >= min(_LONG_CALL_S, options.scale_in_s):
            if demand.postponed_s is None:
                demand.postponed_s = now_s
            if now_s - demand.postponed_s < _MAX_POSTPONED_PERIODS * options.scale_in_s:
                return
        self._scale_in(lane, size, f"{amount(size, 'worker')} sufficed for {about(options.scale_in_s)}", now_s)

    def _scale_in(self, lane: str, size: int, cause: str, now_s: float) -> None:
        scaled = self.scaled[lane]
        size = max(size, scaled.least)
        if size < scaled.size:
            self._log.record(scaled.alert, "scale_in", f"lane:{lane}", _change(scaled.size, size), cause, now_s)
            scaled.size = size
            scaled.changed_s = now_s
            self._demand.pop(lane, None)


def _longest_call_s(lane: str, sample: Sample) -> float | None:
    return max((sample.now_s - task.since_us / 1e6 for task in sample.running if task.lane == lane), default=None)


def _change(before: int, after: int) -> str:
    return f"from {before:,} to {amount(after, 'worker')}"

"""Decide when the scheduler enters and leaves degraded mode, and what that mode does."""

from collections.abc import Mapping
from typing import Final

import msgspec

from wsaios.config.sections.alerts import AlertsConfig, DegradeConfig
from wsaios.kernel.monitoring.alert import ActionKind, Degradation, Rollback
from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.scaling import Scaled
from wsaios.monitoring.alerts.source import Condition

_SETTINGS: Final[tuple[ActionKind, ...]] = ("hold", "fallback")
_KINDS: Final = ("degrade", "roll_back", *_SETTINGS)


class Degraded(msgspec.Struct):
    """One period of degraded mode. It lasts while any of its `alerts` does; the first has the actions."""

    alerts: list[str]
    cause: str
    since_s: float
    rollbacks: dict[str, Rollback] = {}


class Degrading:
    """Keeps `degraded`, which is None in normal operation, and records each change in `log`."""

    def __init__(self, log: AlertLog, degraded: Degraded | None) -> None:
        self.degraded = degraded
        self._log = log
        self._since_s: dict[str, float] = {}

    def step(
        self, config: AlertsConfig, now_s: float, conditions: Mapping[str, Condition], scaled: Mapping[str, Scaled]
    ) -> None:
        """Degrade if a condition has lasted `watch_s` beyond its lane's latest scale-out, and recover without one."""
        overdue = self._overdue_conditions(config, now_s, conditions, scaled)
        if self.degraded is None and overdue and config.degrade is not None:
            self.degraded = Degraded([], conditions[overdue[0]].message, now_s)
        degraded = self.degraded
        if degraded is None:
            return
        self._add_alerts(degraded, overdue, conditions, now_s)
        if config.degrade is not None and self._lasts(degraded, conditions):
            self._record_settings(degraded, config.degrade, now_s)
        else:
            self._leave(degraded, now_s)

    def _overdue_conditions(
        self, config: AlertsConfig, now_s: float, conditions: Mapping[str, Condition], scaled: Mapping[str, Scaled]
    ) -> list[str]:
        """Note since when each degrading condition has held, and return the keys of those that have held too long."""
        self._since_s = {
            key: self._since_s.get(key, now_s) for key, condition in conditions.items() if condition.degrades
        }
        scaled_out_s = {f"lane:{lane}": scaling.out_s for lane, scaling in scaled.items()}
        return [
            key
            for key, since_s in self._since_s.items()
            if now_s - max(since_s, scaled_out_s.get(conditions[key].subject, since_s)) >= config.watch_s
        ]

    def _add_alerts(
        self, degraded: Degraded, overdue: list[str], conditions: Mapping[str, Condition], now_s: float
    ) -> None:
        """Add the alerts of overdue conditions to the causes of this period."""
        for key in overdue:
            if key not in degraded.alerts:
                degraded.alerts.append(key)
                self._log.record(key, "degrade", "scheduler", "degraded mode", conditions[key].message, now_s)
                self._log.events.append(("alert.degraded", key))

    def _lasts(self, degraded: Degraded, conditions: Mapping[str, Condition]) -> bool:
        """Return whether any of the alerts that caused this period is still a reason for it."""
        # After a restart, an alert may be firing before its source has confirmed the condition.
        firing = {alert.id for alert in self._log.firing()}
        return any(key in firing and (key in self._since_s or key not in conditions) for key in degraded.alerts)

    def _leave(self, degraded: Degraded, now_s: float) -> None:
        """End degraded mode and undo its actions, except the rollbacks that are permanent."""
        self.degraded = None
        permanent = {f"workflow:{name}" for name, rollback in degraded.rollbacks.items() if not rollback.restore}
        self._log.undo(now_s, lambda action: action.kind in _KINDS and action.target not in permanent)

    def roll_back(self, workflow: str, rollback: Rollback, cause: str, now_s: float) -> None:
        """Roll a failing canary back, once in each period: an operator who routes to it again means it."""
        degraded = self.degraded
        if degraded is not None and workflow not in degraded.rollbacks:
            degraded.rollbacks[workflow] = rollback
            detail = f"all new runs go to v{rollback.stable}" + ("" if rollback.restore else "; its rollout ends")
            self._log.record(degraded.alerts[0], "roll_back", f"workflow:{workflow}", detail, cause, now_s)

    def wanted(self, config: AlertsConfig) -> Degradation | None:
        """Return what the core must do."""
        degraded = self.degraded
        options = config.degrade
        if degraded is None or options is None:
            return None
        until_us = int((degraded.since_s + options.max_hold_s) * 1e6)
        return Degradation(degraded.cause, until_us, options.hold_bulk, options.hold_risky, dict(degraded.rollbacks))

    def _record_settings(self, degraded: Degraded, options: DegradeConfig, now_s: float) -> None:
        """Keep the recorded holds and fallbacks in line with the settings, which may change, and with the time."""
        holding = now_s < degraded.since_s + options.max_hold_s
        wanted: dict[str, tuple[ActionKind, str]] = {}
        if holding and options.hold_bulk:
            wanted["bulk"] = "hold", "bulk tasks do not start"
        if holding and options.hold_risky:
            wanted["risky"] = "hold", "risky workflow steps do not start"
        for model, fallback in options.fallback_models.items():
            wanted[f"model:{model}"] = "fallback", f"{fallback} answers in its place"
        self._log.undo(
            now_s, lambda action: action.kind in _SETTINGS and wanted.get(action.target) != (action.kind, action.detail)
        )
        recorded = self._log.in_force(_SETTINGS)
        for target, (kind, detail) in wanted.items():
            if target not in recorded:
                self._log.record(degraded.alerts[0], kind, target, detail, degraded.cause, now_s)

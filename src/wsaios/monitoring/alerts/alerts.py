"""Turn conditions into alerts, and keep each alert's actions."""

import math
from collections.abc import Callable, Collection, Iterable
from datetime import datetime

from msgspec.structs import replace

from wsaios.kernel.monitoring.alert import Action, ActionKind, Alert
from wsaios.kernel.reports.views import moment
from wsaios.monitoring.alerts.source import Condition


class AlertLog:
    """Holds the alerts that are firing, or that have an action which is not undone yet.

    Attributes:
        alerts: Those alerts by id, oldest first.
        changed: The ids of the alerts that changed since `saved`.
        events: The (event name, alert id) of the notifications that are due since `saved`.
    """

    def __init__(self, alerts: Iterable[Alert] = (), resume_until_s: float = 0.0) -> None:
        """Continue earlier `alerts`. They last until `resume_until_s` at least, since sources need time to warm up."""
        self.alerts = {alert.id: alert for alert in sorted(alerts, key=lambda alert: alert.id)}
        self.changed: set[str] = set()
        self.events: list[tuple[str, str]] = []
        self._unconfirmed = {alert.id for alert in self.firing()}
        self._resume_until_s = resume_until_s
        self._count = 0

    def firing(self) -> list[Alert]:
        """Return the alerts that are firing."""
        return [alert for alert in self.alerts.values() if alert.state == "firing"]

    def update(self, conditions: Iterable[Condition], now_s: float) -> dict[str, Condition]:
        """Fire an alert for each new condition, resolve those without one, and return the conditions by alert id."""
        firing = {(alert.name, alert.subject): alert for alert in self.firing()}
        holding = {}
        for key, condition in {(condition.name, condition.subject): condition for condition in conditions}.items():
            alert = firing.pop(key, None) or self._fire(condition, now_s)
            holding[alert.id] = condition
            # A measurement stays as it was when the alert fired, or every sample would be a write.
            if alert.message != condition.message and not (condition.value or alert.value):
                self._put(replace(alert, message=condition.message))
        self._unconfirmed = self._unconfirmed - holding.keys() if now_s < self._resume_until_s else set()
        for alert in firing.values():
            if alert.id not in self._unconfirmed:
                self._put(replace(alert, state="resolved", resolved_at=_moment(now_s)))
                self.events.append(("alert.resolved", alert.id))
        return holding

    def record(self, alert_id: str, kind: ActionKind, target: str, detail: str, cause: str, now_s: float) -> None:
        """Add an action to an alert."""
        alert = self.alerts[alert_id]
        self._put(replace(alert, actions=(*alert.actions, Action(kind, target, detail, cause, _moment(now_s)))))

    def undo(self, now_s: float, matches: Callable[[Action], bool]) -> None:
        """Mark the matching actions of all alerts as undone."""
        for alert in list(self.alerts.values()):
            actions = tuple(
                replace(action, undone_at=_moment(now_s)) if _in_force(action) and matches(action) else action
                for action in alert.actions
            )
            if actions != alert.actions:
                self._put(replace(alert, actions=actions))

    def in_force(self, kinds: Collection[ActionKind]) -> set[str]:
        """Return the targets of the actions of these kinds that are not undone."""
        actions = (action for alert in self.alerts.values() for action in alert.actions)
        return {action.target for action in actions if action.kind in kinds and _in_force(action)}

    def acting(self) -> list[Alert]:
        """Return the alerts that keep a lane scaled out or the scheduler degraded."""
        return [
            alert
            for alert in self.alerts.values()
            if any(action.kind in {"scale_out", "degrade"} and _in_force(action) for action in alert.actions)
        ]

    def saved(self) -> None:
        """Note that the changes are stored, and forget the alerts that cannot change again."""
        self.changed = set()
        self.events = []
        kept = {alert.id for alert in (*self.firing(), *self.acting())}
        self.alerts = {key: alert for key, alert in self.alerts.items() if key in kept}

    def note(self, condition: Condition, now_s: float) -> str:
        """Add an entry to the history that never fires, so that actions can be recorded for it. Return its id."""
        alert = replace(self._new(condition, now_s), state="resolved", resolved_at=_moment(now_s))
        self._put(alert)
        return alert.id

    def _fire(self, condition: Condition, now_s: float) -> Alert:
        alert = self._new(condition, now_s)
        self._put(alert)
        self.events.append(("alert.firing", alert.id))
        return alert

    def _new(self, condition: Condition, now_s: float) -> Alert:
        self._count += 1
        key = f"alert_{int(now_s * 1000):011x}{self._count % 0x10000:04x}"
        numbers = _finite(condition.value), _finite(condition.threshold)
        return Alert(key, condition.name, condition.subject, "firing", condition.message, *numbers, _moment(now_s))

    def _put(self, alert: Alert) -> None:
        self.alerts[alert.id] = alert
        self.changed.add(alert.id)


def _in_force(action: Action) -> bool:
    return action.undone_at is None and action.kind != "scale_in"


def _finite(value: float) -> float:
    """Return a number that JSON can hold."""
    return float(value) if math.isfinite(value) else 0.0


def _moment(at_s: float) -> datetime:
    return moment(round(at_s * 1e6))

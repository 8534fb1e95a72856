"""Alerts, and the actions that a scheduler takes in response to them."""

from datetime import datetime
from typing import Literal

import msgspec

ActionKind = Literal["scale_out", "scale_in", "degrade", "hold", "fallback", "roll_back"]


class Action(msgspec.Struct, frozen=True):
    """Something that the scheduler did because of an alert.

    Attributes:
        target: What it changed, such as ``lane:process``, ``bulk``, ``model:chat`` or ``workflow:report``.
        detail: The change, such as ``from 2 to 4 workers``.
        cause: The measurement that led to it.
        undone_at: None while it is in force. A `scale_in` undoes a `scale_out`, and is itself never undone.
    """

    kind: ActionKind
    target: str
    detail: str
    cause: str
    at: datetime
    undone_at: datetime | None = None


class Alert(msgspec.Struct, frozen=True):
    """One period during which a condition held.

    Attributes:
        name: The condition, such as ``queue_length``, ``utilization`` or ``latency``.
        subject: What it concerns, such as ``lane:process``; empty for the whole scheduler.
        value: The measurement when the alert fired, in the unit of `threshold`.
    """

    id: str
    name: str
    subject: str
    state: Literal["firing", "resolved"]
    message: str
    value: float
    threshold: float
    fired_at: datetime
    resolved_at: datetime | None = None
    actions: tuple[Action, ...] = ()


class AlertList(msgspec.Struct, frozen=True):
    """The alerts that are firing, and the latest resolved ones. Both lists begin with the newest."""

    active: list[Alert] = []
    history: list[Alert] = []


class Rollback(msgspec.Struct, frozen=True):
    """Sends all new runs of a workflow to its `stable` version, if its route is still `route`.

    With `restore`, the route is put back on recovery, unless someone has set it since.
    """

    route: dict[int, int]
    stable: int
    restore: bool = True


class Degradation(msgspec.Struct, frozen=True):
    """What degraded mode changes in the scheduler's core.

    Attributes:
        cause: Why work is held, for `why`.
        until_us: When held work is released at the latest.
        rollbacks: By workflow name.
    """

    cause: str
    until_us: int
    bulk: bool = False
    risky: bool = False
    rollbacks: dict[str, Rollback] = {}

"""Read the server's backlog, alerts and actions during a load test."""

import asyncio
from collections.abc import Callable, Iterator
from datetime import datetime
from http import HTTPStatus
from typing import Final

import aiohttp
import msgspec

from wsaios.kernel.monitoring.alert import Alert, AlertList
from wsaios.monitoring.loadtest.results import Event, Reading

_INTERVAL_S: Final = 1.0


class _Overview(msgspec.Struct):
    live: dict[str, int]


class Observer:
    """Reads what the key is allowed to read.

    Attributes:
        problems: Why something could not be read, by its name.
    """

    def __init__(self, session: aiohttp.ClientSession, url: str, timeout_s: float) -> None:
        self._session = session
        self._api = f"{url}/api/v1"
        self._timeout_s = timeout_s
        self.readings: list[Reading] = []
        self.problems: dict[str, str] = {}

    async def watch(self, clock: Callable[[], float]) -> None:
        """Read the backlog about once a second, until cancelled."""
        while True:
            if (overview := await self._read("backlog", "/overview", _Overview)) is not None:
                live = overview.live
                self.readings.append(Reading(round(clock(), 3), live.get("ready", 0), live.get("running", 0)))
            await asyncio.sleep(_INTERVAL_S)

    async def events(self, started_at: datetime) -> list[Event]:
        """Return the alerts and actions since the start, oldest first. Their times are by the server's clock."""
        alerts = await self._read("alerts", "/alerts?limit=1000", AlertList) or AlertList()
        return events_of(alerts, started_at)

    async def _read[T](self, name: str, path: str, kind: type[T]) -> T | None:
        try:
            async with (
                asyncio.timeout(self._timeout_s),
                self._session.get(self._api + path, allow_redirects=False) as response,
            ):
                if response.status == HTTPStatus.OK:
                    return msgspec.json.decode(await response.read(), type=kind)
                forbidden = response.status == HTTPStatus.FORBIDDEN
                self.problems[name] = "the key is not allowed to" if forbidden else f"status {response.status}"
        except aiohttp.ClientError, OSError, msgspec.DecodeError:
            self.problems[name] = "no usable answer"
        return None


def events_of(alerts: AlertList, started_at: datetime) -> list[Event]:
    """List what happened after `started_at`. An alert that was firing then is listed at 0."""
    events = []
    for alert in [*reversed(alerts.history), *reversed(alerts.active)]:
        for at, kind, text in _changes(alert):
            if at >= started_at:
                events.append(Event(round((at - started_at).total_seconds(), 3), kind, text))
            elif kind == "firing" and (alert.resolved_at or started_at) >= started_at:
                events.append(Event(0.0, kind, f"{text} (since before the test)"))
    return sorted(events, key=lambda event: event.at_s)


def _changes(alert: Alert) -> Iterator[tuple[datetime, str, str]]:
    name = f"{alert.name} {alert.subject}".strip()
    yield alert.fired_at, "firing", f"alert {name}: {alert.message}"
    for action in alert.actions:
        what = f"{action.kind.replace('_', ' ')} {action.target}"
        yield action.at, action.kind, f"{what}: {action.detail}"
        # The end of a scale-out is an action of its own.
        if action.undone_at is not None and action.kind != "scale_out":
            yield action.undone_at, "undone", f"undone: {what}"
    if alert.resolved_at is not None:
        yield alert.resolved_at, "resolved", f"resolved {name}"

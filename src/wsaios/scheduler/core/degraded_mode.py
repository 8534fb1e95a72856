"""Degraded mode in the core: hold bulk tasks and risky steps, and route workflows to their stable versions."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from wsaios.kernel.alert import Degradation
from wsaios.kernel.parked import Parked
from wsaios.kernel.ports.events import Degrade, Route
from wsaios.kernel.views import moment
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable, free_keys
from wsaios.scheduler.core.workflows.catalog import ALL, Catalog
from wsaios.scheduler.core.workflows.risky_steps import HELD
from wsaios.scheduler.core.workflows.runs import Runs

_FACT: Final = ("owner", "degraded")


class _Stored(msgspec.Struct):
    wanted: Degradation | None = None
    routes: dict[str, dict[int, int]] = {}


class DegradedMode:
    """Enters and leaves degraded mode, as a `Degradation` describes it.

    The degradation and the workflow routes to restore afterwards are stored in one fact, so both survive a crash.

    It does not interfere with an operator's settings. Its holds are separate from the operator's pauses, and it does
    not restore a route that someone else has changed in the meantime.

    Attributes:
        wanted: The degradation in force, or None.
        until_us: When the holds end; None while nothing is held.
    """

    def __init__(
        self,
        table: TaskTable,
        cycle: DispatchCycle,
        runs: Runs,
        catalog: Catalog,
        facts: Sequence[tuple[str, str, Any]],
    ) -> None:
        self._table = table
        self._cycle = cycle
        self._runs = runs
        self._catalog = catalog
        fact: object = next((value for component, key, value in facts if (component, key) == _FACT), {})
        stored = msgspec.convert(fact, _Stored, strict=False)
        self.wanted = stored.wanted
        self._routes = stored.routes
        self.until_us: int | None = None
        self._hold(stored.wanted)
        catalog.listeners.append(self._routed)

    def change(self, event: Degrade) -> None:
        """Enter, change or leave degraded mode."""
        table = self._table
        wanted = event.wanted
        if wanted is None:
            for name, route in list(self._routes.items()):
                self._catalog.route(Route(None, name, route))
        else:
            for name, rollback in wanted.rollbacks.items():
                new = self.wanted is None or name not in self.wanted.rollbacks
                if new and self._catalog.route_of(name) == rollback.route:
                    self._catalog.route(Route(None, name, {rollback.stable: ALL}))
                    if rollback.restore:
                        self._routes[name] = rollback.route
        self.wanted = wanted
        self._hold(wanted if wanted is not None and table.now_us < wanted.until_us else None)
        if self._cycle.pauses.bulk_held:
            table.effects.recalls = True
            free_keys(table)
        self._store()
        table.reply(event.token)

    def expire(self) -> None:
        """Release held work if its time is up."""
        if self.until_us is not None and self.until_us <= self._table.now_us:
            self._hold(None)

    def _hold(self, wanted: Degradation | None) -> None:
        bulk = risky = ""
        if wanted is not None:
            reason = f"{HELD} until {moment(wanted.until_us):%H:%M:%S} UTC at the latest, because {wanted.cause}"
            bulk = reason if wanted.bulk else ""
            risky = reason if wanted.risky else ""
        self.until_us = None if wanted is None else wanted.until_us
        self._cycle.pauses.bulk_held = bulk
        self._cycle.wake(Parked.DEGRADED_MODE)
        self._runs.hold_risky(risky)

    def _routed(self, name: str) -> None:
        if self._routes.pop(name, None) is not None:
            self._store()

    def _store(self) -> None:
        stored = self.wanted and msgspec.to_builtins(_Stored(self.wanted, self._routes), str_keys=True)
        self._table.commit.facts.append((*_FACT, stored))

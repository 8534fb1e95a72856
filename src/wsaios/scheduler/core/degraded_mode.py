"""Degraded mode in the core: hold bulk tasks and risky steps, and route workflows to their stable versions."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from wsaios.kernel.monitoring.alert import Degradation
from wsaios.kernel.ports.events import Degrade, Route
from wsaios.kernel.reports.views import moment
from wsaios.kernel.tasks.parked import Parked
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable, wake_key_waiters
from wsaios.scheduler.core.workflows.catalog import ALL, Catalog
from wsaios.scheduler.core.workflows.risky_steps import HELD
from wsaios.scheduler.core.workflows.runs import Runs

_FACT: Final = ("owner", "degraded")


class _Stored(msgspec.Struct):
    """The value of the fact: the degradation in force, and the routes to restore, by workflow."""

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
        self._routes_to_restore = stored.routes
        self.until_us: int | None = None
        self._set_holds(stored.wanted)
        catalog.listeners.append(self._forget_route)

    def change(self, event: Degrade) -> None:
        """Enter, change or leave degraded mode."""
        table = self._table
        wanted = event.wanted
        if wanted is None:
            for name, route in list(self._routes_to_restore.items()):
                self._catalog.route(Route(None, name, route))
        else:
            for name, rollback in wanted.rollbacks.items():
                is_new = self.wanted is None or name not in self.wanted.rollbacks
                if is_new and self._catalog.route_of(name) == rollback.route:
                    self._catalog.route(Route(None, name, {rollback.stable: ALL}))
                    if rollback.restore:
                        self._routes_to_restore[name] = rollback.route
        self.wanted = wanted
        self._set_holds(wanted if wanted is not None and table.now_us < wanted.until_us else None)
        if self._cycle.pauses.bulk_held:
            table.effects.recalls = True
            wake_key_waiters(table)
        self._store()
        table.reply(event.token)

    def expire(self) -> None:
        """Release held work if its time is up."""
        if self.until_us is not None and self.until_us <= self._table.now_us:
            self._set_holds(None)

    def _set_holds(self, wanted: Degradation | None) -> None:
        """Hold the bulk tasks and risky steps that a degradation names. With None, release them."""
        bulk_reason = risky_reason = ""
        if wanted is not None:
            reason = f"{HELD} until {moment(wanted.until_us):%H:%M:%S} UTC at the latest, because {wanted.cause}"
            bulk_reason = reason if wanted.bulk else ""
            risky_reason = reason if wanted.risky else ""
        self.until_us = None if wanted is None else wanted.until_us
        self._cycle.pauses.bulk_held = bulk_reason
        self._cycle.wake(Parked.DEGRADED_MODE)
        self._runs.hold_risky(risky_reason)

    def _forget_route(self, name: str) -> None:
        """Note that a workflow's route has changed, so that the earlier one must not be restored."""
        if self._routes_to_restore.pop(name, None) is not None:
            self._store()

    def _store(self) -> None:
        stored = self.wanted and msgspec.to_builtins(_Stored(self.wanted, self._routes_to_restore), str_keys=True)
        self._table.commit.facts.append((*_FACT, stored))

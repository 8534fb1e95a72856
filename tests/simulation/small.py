"""A core with very little memory, so that seconds meet what millions of rows meet: rows that are not in memory."""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from unittest.mock import patch

import msgspec

from tests.simulation.language import LANGUAGE
from tests.simulation.scenario import US_PER_POINT, Scenario
from wsaios.definitions.triggers import due
from wsaios.kernel.policy import Ordering, Priority
from wsaios.kernel.ports.components import CoreComponents
from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.components.executor.ordering import timers
from wsaios.scheduler.core import core
from wsaios.scheduler.core.core import Core
from wsaios.scheduler.core.dispatch import shard_cleanup
from wsaios.scheduler.core.dispatch.priorities import reorder
from wsaios.scheduler.core.state import task_table
from wsaios.scheduler.core.tasks import batches, control, dependencies
from wsaios.scheduler.core.workflows import runs, steps


class Known:
    """The lanes and handlers that the current process has registered."""

    def __init__(self) -> None:
        self.lanes: dict[str, LaneSpec] = {}
        self.handlers: dict[str, HandlerSpec] = {}


class SmallExecutor(Executor):
    """Keeps few rows of a shard, and fewer when there are many shards."""

    def __init__(self, rows: int, ordering: Ordering) -> None:
        super().__init__(ordering)
        self._rows = rows

    def window_capacity(self) -> int:
        return max(4, self._rows * 6 // (len(self.windows) or 1))


def small_core(
    known: Known,
    scenario: Scenario,
    opening: RecoveryState,
    rng: Random,
    components: CoreComponents | None,
    *,
    died: bool,
) -> Core:
    """As `assemble` makes it, with small windows; without a hub it only takes in and acts."""
    chosen = [value for component, key, value in opening.facts if (component, key) == reorder.ORDER]
    ordering = msgspec.convert(chosen[0], Ordering) if chosen else Ordering(Priority(US_PER_POINT / 1e6))
    executor = SmallExecutor(scenario.room, ordering)
    for lane in known.lanes.values():
        executor.lane(lane)
    for handler in known.handlers.values():
        executor.handler(handler)
    made = Core(executor, opening, rng, components=components, died=died, recover=components is not None)
    made.runs.set_language(LANGUAGE)
    return made


@contextmanager
def small_pieces(scenario: Scenario) -> Iterator[None]:
    """Timers, sweeps, releases, batches and histories come in small pieces inside."""
    few = scenario.timers
    with (
        patch.multiple(timers, LOW_WATER=few, REFILL=2 * few, HIGH_WATER=4 * few),
        patch.object(dependencies, "_CHUNK", scenario.piece),
        patch.object(control, "_CHUNK", scenario.piece),
        patch.object(reorder, "_CHUNK", scenario.piece),
        patch.object(batches, "_FIRST_RANGE_IDS", scenario.piece),
        patch.multiple(steps, _MAX_PER_STEP=scenario.piece, _CHUNK=scenario.piece),
        patch.object(runs, "_LOADS_PER_STEP", scenario.piece),
        patch.object(core, "_MAX_DUE_PER_STEP", scenario.piece),
        patch.object(due, "LATE_US", 300_000),
        patch.multiple(shard_cleanup, _WINDOWS=few, _SHARDS=few),
        patch.object(task_table, "HISTORY_KEPT", scenario.lines),
    ):
        yield

"""What a step has left behind, for the checks to look at."""

from collections.abc import Sequence
from typing import Any

import msgspec

from tests.doubles.engine import SimEngine
from tests.doubles.ledger_store import Tables
from tests.simulation.occupancy import Occupancy
from tests.simulation.scenario import Scenario
from tests.simulation.small import Known
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.ports.ledger import Query
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import BatchState, HandlerSpec, LaneSpec, Shard, Task
from wsaios.scheduler.core.core import Core


class After(msgspec.Struct):
    """The world right after a committed step: what it wanted, what the ledger holds, who runs.

    `started` are the works that were decided on all that the step knew, `asked` what the ledger has answered and the
    next step will hear; `again` whether it will hear anything, `did` whether the step did anything at all.
    """

    core: Core
    effects: Effects
    started: Sequence[Work]
    asked: Sequence[Query]
    again: bool
    did: bool
    tables: Tables
    engine: SimEngine
    known: Known
    occupancy: Occupancy
    limited: Any
    now_us: int
    scenario: Scenario
    held: bool = False
    only: frozenset[int] | None = None
    counted: dict[tuple[int, str], list[int]] | None = None

    def shard(self, number: int) -> Shard:
        """A shard of the ledger."""
        return self.tables.shards[number]

    def spec(self, shard: Shard) -> HandlerSpec | None:
        """The handler of a shard, if it is known."""
        return self.known.handlers.get(shard.handler)

    def lane(self, shard: Shard) -> LaneSpec | None:
        """The lane that a shard's tasks run in, if there is one."""
        spec = self.spec(shard)
        return self.known.lanes.get(shard.lane or spec.lane) if spec is not None else None

    def exists(self, task: Task) -> bool:
        """Whether a row exists for anyone: that of an unsealed or aborted batch does not."""
        number = self.shard(task.shard).batch
        if not number:
            return True
        batch = self.tables.batches.get(number)
        return batch is not None and batch.state == BatchState.SEALED

    def standing(self, batch: int, handler: str) -> tuple[int, int, int]:
        """How many live rows of a batch stand at a handler, run there and are paused; counted once for each step."""
        if self.counted is None:
            self.counted = {}
            for task in self.tables.live.values():
                shard = self.tables.shards[task.shard]
                if shard.batch:
                    count = self.counted.setdefault((shard.batch, shard.handler), [0, 0, 0])
                    count[0] += 1
                    count[1] += task.state == State.RUNNING
                    count[2] += task.state == State.PAUSED
        rows, running, paused = self.counted.get((batch, handler), (0, 0, 0))
        return rows, running, paused

    def paused(self, shard: Shard, lane: str) -> bool:
        """Whether a scope that the shard belongs to is paused."""
        scopes: Sequence[str] = ("all:*", f"lane:{lane}", f"batch:{shard.batch}")
        return any(("pause", scope) in self.tables.facts for scope in scopes)

"""A completed operation on many tasks has covered everything that was in its scope when it was requested."""

from collections.abc import Sequence
from itertools import pairwise

from tests.simulation.red import Check, require
from tests.simulation.world import World
from wsaios.kernel.ports.events import Scope, Verb
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.tasks.task import BatchState, Outcome, Task


class Swept:
    """The tasks that are in the scope now, and whether they were all met later."""

    def __init__(self, world: World, verb: Verb, scope: Scope) -> None:
        self._world = world
        self._scope = scope
        self._asked_us = world.clock.now_us()
        tables = world.tables
        self._live: list[int] = []
        self._ended: dict[int, int] = {}
        # Which lane a task belongs to is decided by the current owner.
        if scope.kind == "lane":
            return
        if verb == "cancel":
            self._live = [task.id for task in tables.live.values() if self._meets(task.shard)]
        elif verb == "replay":
            ended = [each for each in tables.outcomes.values() if self._runs_again(each) and not each.body.step]
            self._ended = {outcome.id: outcome.fence for outcome in ended if self._meets(outcome.shard)}

    def check(self, later: Sequence[Scope]) -> None:
        """The verb is said to be done; `later` is what the opposite was said of since, which need not be met."""
        tables = self._world.tables
        for number in self._live:
            task = tables.live.get(number)
            met = task is None or task.body.spilled or self._replayed(task) or self._within(later, task.shard)
            require(met, Check.EFFECTS, "{} is said to be cancelled, and left {}", self._scope.key, task)
        for number, fence in self._ended.items():
            outcome = tables.outcomes.get(number)
            met = outcome is None or outcome.fence > fence or self._within(later, outcome.shard)
            require(met, Check.EFFECTS, "{} is said to be replayed, and left {}", self._scope.key, outcome)

    def _runs_again(self, outcome: Outcome) -> bool:
        """Of a batch also what was cancelled, but for rows that made room for newer ones.

        What lacks something that it depends on never does, and neither does a lost task.
        """
        if outcome.body.dependencies_left:
            return False
        if outcome.state == State.FAILED:
            return True
        made_room = (outcome.body.reason or "").startswith("dropped for")
        return outcome.state == State.CANCELLED and self._scope.kind == "batch" and not made_room

    def _meets(self, number: int) -> bool:
        batch = self._world.tables.batches.get(self._world.tables.shards[number].batch)
        if batch is not None and batch.state != BatchState.SEALED:
            return False
        return self._scope.kind == "all" or (batch is not None and batch.id == self._scope.number)

    def _within(self, scopes: Sequence[Scope], number: int) -> bool:
        batch = self._world.tables.shards[number].batch
        return any(scope.kind != "batch" or scope.number == batch for scope in scopes)

    def _replayed(self, task: Task) -> bool:
        """Whether it ended and lives again since it was asked for."""
        lines = pairwise(task.body.history)
        return any(one[0] in ENDED and then[1] >= self._asked_us for one, then in lines)

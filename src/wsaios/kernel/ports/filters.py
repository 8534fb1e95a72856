"""Filters for the lists of tasks and batches. An empty or zero field matches any value."""

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

from wsaios.kernel.states import ENDED, State
from wsaios.kernel.tasks.task import MODEL, Batch, Shard

ID_MAX: Final = (1 << 63) - 1
OutcomeIndex = Literal["none", "unsuccessful", "id", "end"]


class TaskFilter(msgspec.Struct, frozen=True):
    """Selects tasks, and the order in which they are listed.

    A finished task must have ended in `ended_from_us` ≤ time < `ended_before_us`. `matches` does not check that.
    """

    states: tuple[int, ...] = ()
    tenant: str = ""
    batch: int = 0
    handler: str = ""
    newest_first: bool = False
    ended_from_us: int = 0
    ended_before_us: int = ID_MAX
    model_calls: bool = True

    @property
    def narrows_shards(self) -> bool:
        """Whether the matching tasks may be found sooner through their shards than by a scan."""
        return bool(self.tenant or self.handler or not self.model_calls)

    @property
    def selects_live(self) -> bool:
        """Whether unfinished tasks can match."""
        return not self.states or not ENDED.issuperset(self.states)

    @property
    def selects_ended(self) -> bool:
        """Whether finished tasks can match."""
        return not self.states or not ENDED.isdisjoint(self.states)

    @property
    def selects_only_unsuccessful(self) -> bool:
        """Whether only tasks that have finished without success can match."""
        return not self.selects_live and State.SUCCEEDED not in self.states

    def cost_by_shard(self, sizes: Sequence[int], lookups_per_shard: int, limit: int) -> int:
        """Estimate the index lookups and outcomes that it takes to list `limit` tasks from shards of these sizes."""
        lookups = len(sizes) * lookups_per_shard
        if not self.selects_ended:
            return lookups
        if self.outcome_indexes() != ("id",):
            # Failures, and the ends of a period, may be anywhere in a shard.
            return lookups + sum(sizes)
        return lookups + min(limit * limit, sum(min(size, limit) for size in sizes))

    def outcome_indexes(self) -> tuple[OutcomeIndex, ...]:
        """Return the indexes in which a ledger looks for finished tasks, in turn, until it has enough.

        The index of ends is not in the list's order, so all of the period is read. A long period usually has enough
        tasks among the next ids, which is why those come first.
        """
        if self.states and State.SUCCEEDED not in self.states:
            return ("unsuccessful",) if self.selects_ended else ("none",)
        return ("id", "end") if self.ended_from_us or self.ended_before_us < ID_MAX else ("id",)

    def matches(self, shard: Shard, state: int) -> bool:
        """Return whether a task of this shard and in this state is selected."""
        return (
            (not self.states or state in self.states)
            and self.tenant in {"", shard.tenant}
            and self.batch in {0, shard.batch}
            and self.handler in {"", shard.handler}
            and (self.model_calls or not shard.handler.startswith(MODEL))
        )

    def bounds(self, cursor: int, edge: int | None) -> tuple[int, int]:
        """Return the lowest and highest id that lie after `cursor` and not after `edge` (None: the end)."""
        return (edge or 1, cursor - 1) if self.newest_first else (min(cursor + 1, ID_MAX), edge or ID_MAX)


class BatchFilter(msgspec.Struct, frozen=True):
    """Selects batches with an id below `before`."""

    before: int = ID_MAX
    tenant: str = ""
    handler: str = ""
    states: tuple[int, ...] = ()

    def matches(self, batch: Batch) -> bool:
        """Return whether a batch is selected."""
        return (
            batch.id < self.before
            and (not self.states or batch.state in self.states)
            and self.tenant in {"", batch.tenant}
            and self.handler in {"", batch.handler}
        )


ALL_BATCHES: Final = BatchFilter()

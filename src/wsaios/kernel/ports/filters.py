"""Filters for the lists of tasks and batches. An empty or zero field matches any value."""

from typing import Final

import msgspec

from wsaios.kernel.task import Batch, Shard

ID_MAX: Final = (1 << 63) - 1


class TaskFilter(msgspec.Struct, frozen=True):
    """Selects tasks, and the order in which they are listed."""

    states: tuple[int, ...] = ()
    tenant: str = ""
    batch: int = 0
    handler: str = ""
    newest_first: bool = False

    def matches(self, shard: Shard, state: int) -> bool:
        """Return whether a task of this shard and in this state is selected."""
        return (
            (not self.states or state in self.states)
            and self.tenant in {"", shard.tenant}
            and self.batch in {0, shard.batch}
            and self.handler in {"", shard.handler}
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

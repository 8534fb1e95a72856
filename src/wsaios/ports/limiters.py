"""What the core may ask of limits at work."""

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from wsaios.kernel.limit import Limit, LimitView
from wsaios.kernel.task import Effective, Shard


class Usage(Protocol):
    """What was taken of rates, as the ledger keeps it."""

    @property
    def any(self) -> bool:
        """Whether there is something to write or to forget."""

    def load(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Take over what the ledger knows; before the first task is looked at."""

    def kept(self, now_us: int) -> list[tuple[str, str, Any]]:
        """What the next commit writes, as facts."""


class Gate(Protocol):
    """One limit, and what is taken of it."""

    name: str
    limit: Limit

    def rows(self, options: Effective, now_us: int, *, single: bool = True) -> int:
        """How many tasks with these options may start now; `single`: each in a call of its own, else all in one."""


class Gates(Protocol):
    """Limits, and what is taken of them; `any`: there are some, `learns`: one finds out how many may run."""

    any: bool
    learns: bool

    def of(self, shard: Shard, lane: str) -> Sequence[Gate]:
        """The limits that tasks of a shard are under in a lane."""

    def timed(self, shard: Shard, lane: str) -> bool:
        """Whether a limit of these tasks counts when they begin, not only how many run."""

    def delay(self, ref: tuple[int, int], begins_us: int | None) -> None:
        """The call of an attempt waits for a worker (None), or begins at last: rates count it from then."""

    def told(self, ref: tuple[int, int], wait_us: int | None, now_us: int) -> None:
        """The call of an attempt ended well (None), or was refused and asked to wait so long."""

    @property
    def usage(self) -> Usage:
        """What was taken of rates, for the ledger."""

    def views(self, now_us: int) -> list[LimitView]:
        """All limits by name, with what is taken of them."""

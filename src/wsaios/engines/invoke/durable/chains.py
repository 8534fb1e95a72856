"""Tell apart the asyncio tasks of one call, each of which runs a chain of steps."""

import asyncio
from contextvars import ContextVar
from itertools import count
from typing import Final

_LINEAGE: Final[ContextVar[tuple[tuple[int, object], ...]]] = ContextVar("wsaios_chain", default=())
_numbers: Final = count(1)


def moment() -> int:
    """Return a number that is higher than those of all chains so far, and lower than those of later ones."""
    return next(_numbers)


def current_chain() -> tuple[int, ...]:
    """Return the numbers of the chains that started the current task, and last its own.

    A task gets its number when it first calls this.
    """
    lineage = _LINEAGE.get()
    task = asyncio.current_task()
    if not lineage or lineage[-1][1] != id(task):
        _LINEAGE.set(lineage := (*lineage, (moment(), id(task))))
    return tuple(number for number, _ in lineage)


def runs_beside(chain: tuple[int, ...], other: tuple[int, ...], since: int) -> bool:
    """Return whether a chain was already running at the `moment` `since`, and is not `other` or one that started it."""
    return any(number < since and number not in other for number in chain)

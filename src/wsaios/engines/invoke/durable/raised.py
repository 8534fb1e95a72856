"""Follow the exceptions that steps raise, to tell which of them the function has caught."""

import asyncio
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

from wsaios.engines.invoke.durable.chains import current_chain, moment, runs_beside
from wsaios.engines.invoke.durable.errors import Origin, from_step
from wsaios.engines.invoke.durable.names import ENCLOSING
from wsaios.kernel.functions.durable import WENT_ON, StepKind


class _Raised(NamedTuple):
    """An exception that a step has raised, with its chain of steps and a timestamp from `moment`."""

    error: Exception
    chain: tuple[int, ...]
    at: int


class RaisedErrors:
    """Marks the exceptions of one call with what a retry should do about them."""

    def __init__(self, task: int) -> None:
        self._task = task
        self._open: list[_Raised] = []
        self._failing: list[set[str]] = [set()]
        self._last_failed: dict[asyncio.Task[Any] | None, str] = {}
        self._caught: set[str] = set()

    def add(self, error: Exception, step: str) -> None:
        """Note that an exception is about to be raised in the current chain. `step` is the failed step, if any."""
        self._open.append(_Raised(error, current_chain(), moment()))
        if step:
            from_step(error, Origin(self._task, (step,), final=False))
            self._last_failed[asyncio.current_task()] = step

    def failing(self, names: Iterable[str]) -> set[str]:
        """Add steps to the set of those that fail together, and return that set. It grows until a step begins."""
        self._failing[-1].update(names)
        return self._failing[-1]

    def task_continues(self) -> None:
        """Note that the current asyncio task goes on to a step, so it has caught the exception of its previous one."""
        if (name := self._last_failed.pop(asyncio.current_task(), None)) is not None:
            self._caught.add(name)

    @contextmanager
    def step(self, chain: tuple[int, ...], cancelled: list[str], kind: StepKind, *, may_undo: bool) -> Iterator[None]:
        """Mark earlier exceptions as handled, because the function has gone on to this step.

        A step that follows an exception may undo earlier ones, and a retry would continue as if it had not. So the
        exception becomes final, and a replay has to be told what to keep. A sleep undoes nothing.
        """
        if kind == "sleep":
            follows = Origin(self._task, tuple(cancelled), final=ENCLOSING.get() is None, handled=True)
        else:
            follows = Origin(self._task, (*cancelled, WENT_ON), final=True, handled=True)
        if isinstance(handled := sys.exception(), Exception):
            from_step(handled, follows)
        # The tasks of `gather` do not see the exception that their creator is handling.
        earlier = [
            raised.error for raised in self._open if may_undo and not runs_beside(chain, raised.chain, raised.at)
        ]
        if self._failing[-1]:
            self._failing.append(set())
        try:
            yield
        except asyncio.CancelledError:
            earlier = []
            raise
        finally:
            if earlier:
                marked = {id(from_step(earlier_error, follows)) for earlier_error in earlier}
                self._open = [raised for raised in self._open if id(raised.error) not in marked]

    def spare_caught(self) -> None:
        """Remove the steps whose exceptions were caught from the sets of `failing`, so that a retry skips them."""
        for task, name in self._last_failed.items():
            if task is not None and task.done() and not task.cancelled() and task.exception() is None:
                self._caught.add(name)
        for names in self._failing:
            names.difference_update(self._caught)

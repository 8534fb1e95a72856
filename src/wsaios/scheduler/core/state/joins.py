"""Which tasks share work that they did not start.

A task that submits an idempotency key which is already in use gets the existing task, batch or run. It has then
*joined* that work. If the work's original submitter is cancelled, the work goes on for the tasks that have joined it.
They *inherit* it, and are its *heirs*.
"""

from collections.abc import Collection, Iterable
from typing import Any, Final

from wsaios.kernel.ids import decode, encode
from wsaios.scheduler.core.state.working_set import WorkingSet

_FACT: Final = "joined_work"


class Joins:
    """Keeps each join as a fact until the task that joined has ended. Tasks and work are named by their ids as text."""

    def __init__(self, table: WorkingSet, facts: Iterable[tuple[str, str, Any]]) -> None:
        self._table = table
        # For each task, the work that it has joined, and whether it has inherited that.
        self._joined_by: dict[str, dict[str, bool]] = {}
        self._joiners_of: dict[str, set[str]] = {}
        for component, key, is_inherited in facts:
            if component == _FACT:
                joiner, work = key.split()
                self._remember(joiner, work, is_inherited=is_inherited)

    def __bool__(self) -> bool:
        """Return whether there is any join."""
        return bool(self._joined_by)

    def add(self, joiner: int, work: str) -> None:
        """Note that an unfinished task has submitted the key of a task, batch or run."""
        name = encode(joiner)
        if work not in self._joined_by.get(name, ()):
            self._store(name, work, is_inherited=False)

    def joined_by(self, joiner: str) -> list[str]:
        """Return the work that a task has joined."""
        return list(self._joined_by.get(joiner, ()))

    def inherited(self) -> dict[str, list[str]]:
        """Return the work that has been inherited, each with all tasks that have joined it."""
        return {
            work: sorted(joiners)
            for work, joiners in self._joiners_of.items()
            if any(self._joined_by[joiner][work] for joiner in joiners)
        }

    def hand_over(self, work: str, starters: Collection[str]) -> bool:
        """Let the tasks that have joined some work inherit it, and return whether there are any.

        `starters` is the work above it, which is being cancelled and so inherits nothing.
        """
        heirs = sorted(self._joiners_of.get(work, set()).difference(starters))
        for heir in heirs:
            if not self._joined_by[heir][work]:
                self._store(heir, work, is_inherited=True)
        return bool(heirs)

    def release(self, joiner: str) -> list[str]:
        """Forget the joins of a task that has ended. Return the work of which it was the last heir."""
        if joiner not in self._joined_by or decode(joiner) in self._table.tasks:
            return []
        abandoned = []
        for work, is_inherited in self._joined_by.pop(joiner).items():
            self._table.commit.facts.append((_FACT, f"{joiner} {work}", None))
            self._joiners_of[work].remove(joiner)
            if not self._joiners_of[work]:
                del self._joiners_of[work]
            if is_inherited and not self.hand_over(work, ()):
                abandoned.append(work)
        return abandoned

    def _store(self, joiner: str, work: str, *, is_inherited: bool) -> None:
        self._remember(joiner, work, is_inherited=is_inherited)
        self._table.commit.facts.append((_FACT, f"{joiner} {work}", is_inherited))

    def _remember(self, joiner: str, work: str, *, is_inherited: bool) -> None:
        self._joined_by.setdefault(joiner, {})[work] = is_inherited
        self._joiners_of.setdefault(work, set()).add(joiner)

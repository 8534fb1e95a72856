"""Tell the routine cancellations of a trigger's ``cancel_running`` from those that are meant to stop all spending."""

from collections.abc import Container, Sequence
from itertools import pairwise
from typing import Final

_REMEMBERED: Final = 10_000


class ReplacedWork:
    """Remembers by name the work that a newer firing has recently replaced, and what was cancelled with it.

    Steps, rows and children are cancelled some commits after their parent, so a name outlasts its own cancellation.
    Work that is unknown here counts as cancelled by a person, which spends nothing.
    """

    def __init__(self) -> None:
        self._is_replaced: dict[str, bool] = {}

    def __contains__(self, name: str) -> bool:
        return self._is_replaced.get(name, False)

    def add(self, name: str) -> None:
        """Note that work is cancelled for a newer firing."""
        self._is_replaced[name] = True
        if len(self._is_replaced) > _REMEMBERED:
            del self._is_replaced[next(iter(self._is_replaced))]

    def withdraw(self, name: str) -> None:
        """Note that someone has continued or cancelled replaced work. Its parent then no longer decides for it."""
        if name in self._is_replaced:
            self._is_replaced[name] = False

    def add_children(self, ancestors: Sequence[str], cancelled: Container[str]) -> None:
        """Add each of the `ancestors`, outermost first, that is `cancelled` and whose parent was replaced."""
        for parent, child in pairwise(ancestors):
            if parent in self and child in cancelled and child not in self._is_replaced:
                self.add(child)

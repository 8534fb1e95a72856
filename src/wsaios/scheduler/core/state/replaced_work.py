"""Remember which work was cancelled only because its trigger, with ``overlap="cancel_running"``, has fired again.

That is routine, so the follow-up tasks of such work may still call models. After any other cancellation they may not.
"""

from collections.abc import Container, Sequence
from itertools import pairwise
from typing import Final

_MAX_NAMES: Final = 10_000


class ReplacedWork:
    """Holds the names of the work that a newer firing has recently replaced, and of what was cancelled with it.

    A name stays here after its cancellation, because steps, rows and children are cancelled some commits after their
    parent. Work that is unknown here counts as cancelled by a person, which is the choice that spends nothing.
    """

    def __init__(self) -> None:
        # False marks work that someone has withdrawn, so that `add_children` does not add it again.
        self._is_replaced: dict[str, bool] = {}

    def __contains__(self, name: str) -> bool:
        return self._is_replaced.get(name, False)

    def add(self, name: str) -> None:
        """Note that work is cancelled for a newer firing."""
        self._is_replaced[name] = True
        if len(self._is_replaced) > _MAX_NAMES:
            del self._is_replaced[next(iter(self._is_replaced))]

    def withdraw(self, name: str) -> None:
        """Note that someone has continued or cancelled replaced work, which then no longer counts as replaced."""
        if name in self._is_replaced:
            self._is_replaced[name] = False

    def add_children(self, ancestors: Sequence[str], cancelled: Container[str]) -> None:
        """Add each of the `ancestors`, outermost first, that is `cancelled` and whose parent was replaced."""
        for parent, child in pairwise(ancestors):
            if parent in self and child in cancelled and child not in self._is_replaced:
                self.add(child)

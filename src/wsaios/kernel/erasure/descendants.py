"""Links from a task to the work that descends from it, so that an erasure reads no other work."""

from collections.abc import Iterable
from typing import Final

from wsaios.kernel.storage.record import RecordChange

DESCENDANTS: Final = "descendants"
"""The collection of the links. A key is ``ANCESTOR/DESCENDANT``, with both ids in their string form.

A task, batch or run is also linked to its callbacks. Pruning deletes a link once the descendant is gone.
"""


def links_from(ancestors: Iterable[str], descendant: str) -> list[RecordChange]:
    """Return the link from each of `ancestors` to a task, batch or run."""
    return [RecordChange(DESCENDANTS, f"{ancestor}/{descendant}", b"") for ancestor in ancestors]


def descendant_in(key: str) -> str:
    """Return the id of the work that a link leads to."""
    return key.partition("/")[2]

"""Record whose work has put an answer into the cache, so that deleting that work deletes the answer."""

from collections.abc import Iterable
from typing import NamedTuple, Self

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.erasure.owners import batch_link, owner_link
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.storage.record import CACHED_BY_BATCH, MODEL_CACHE, RecordChange


class CacheOwner(NamedTuple):
    """A tenant's batch or, if `batch` is 0, its task, with the ids of the work that has started it."""

    tenant: str
    batch: int
    task: int = 0
    started_by: tuple[str, ...] = ()

    @classmethod
    def of(cls, attempt: Attempt) -> Self:
        """Return the owner of the answers that an attempt gets."""
        return cls(attempt.tenant, attempt.batch, attempt.task, attempt.started_by)


def links_to(answers: Iterable[tuple[str, CacheOwner]], expires_us: int) -> list[RecordChange]:
    """Return the records that lead from each owner to its answer's key. Store them no later than the answers."""
    links = []
    for key, owner in answers:
        # The owner may be pruned long before its answer expires, and before a task or a chat above it is erased.
        above = [decode(name) for name in owner.started_by if kind_of(name) == "task"]
        if owner.batch:
            links.append(RecordChange(CACHED_BY_BATCH, f"{owner.batch}/{key}", b"", expires_us))
            links += [batch_link(owner.tenant, work, owner.batch, expires_us) for work in (owner.batch, *above)]
        else:
            links += [owner_link(owner.tenant, task, MODEL_CACHE, key, expires_us) for task in (owner.task, *above)]
    return list(dict.fromkeys(links))

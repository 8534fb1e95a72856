"""Record whose work has put an answer into the cache, so that deleting that work deletes the answer."""

from collections.abc import Iterable
from typing import NamedTuple, Self

from wsaios.kernel.erasure.owners import batch_link, owner_link
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.storage.record import CACHED_BY_BATCH, MODEL_CACHE, RecordChange


class CacheOwner(NamedTuple):
    """A tenant's batch or, if `batch` is 0, its task."""

    tenant: str
    batch: int
    task: int = 0

    @classmethod
    def of(cls, attempt: Attempt) -> Self:
        """Return the owner of the answers that an attempt gets."""
        return cls(attempt.tenant, attempt.batch, attempt.task)


def links_to(answers: Iterable[tuple[str, CacheOwner]], expires_us: int) -> list[RecordChange]:
    """Return the records that lead from each owner to its answer's key. Store them no later than the answers."""
    links = []
    for key, owner in answers:
        if owner.batch:
            links.append(RecordChange(CACHED_BY_BATCH, f"{owner.batch}/{key}", b"", expires_us))
            links.append(batch_link(owner.tenant, owner.batch, expires_us))
        else:
            links.append(owner_link(owner.tenant, owner.task, MODEL_CACHE, key, expires_us))
    return list(dict.fromkeys(links))

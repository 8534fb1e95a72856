"""A batch at a provider's batch API, which runs many attempts of one of our batches. The code calls it a job."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.costs.accounts import NO_LINEAGE, Lineage
from wsaios.kernel.storage.batch_meta import Meta

PROVIDER_LANE: Final = "(provider batch)"
"""The lane of the work that goes to a batch API. It has no slots and no limits."""
AT_PROVIDER: Final = "runs in a provider's batch"
"""The reason of a running task whose attempt is in that lane. Code reads it back: do not reword."""
JOBS: Final = "provider_batch"
"""The fact component of the open jobs, by token."""
JOB_ROWS: Final = "provider_batch.rows"
"""The record collection that lists the attempts of each open job, by token."""
PREPARING: Final = "preparing"
"""The state of a job whose creation has not been requested."""
UNCONFIRMED: Final = "unconfirmed"
"""The state of a job whose creation may have been requested, and whose id is not known."""
ABANDONED: Final = "abandoned"
"""The state that is shown for a job that had not ended when its batch did. The scheduler cancels such a job."""
_RUNNING: Final = frozenset({UNCONFIRMED, "validating", "in_progress", "pending", "running", "finalizing"})
_OPEN: Final = _RUNNING | {PREPARING, "cancelling", "canceling"}
Ref = tuple[int, int]


class Job(msgspec.Struct, frozen=True, kw_only=True):
    """What the ledger knows about a job, from before its creation until its files are deleted.

    Attributes:
        token: A random name that the provider's batch and the ids of its rows carry.
        backend, endpoint: Where the job is. The endpoint is None if its URL may contain a secret.
        account: A short digest of the URL and the credentials.
        input_tokens: The estimated input of all rows.
        reserved_tokens, reserved_nanocost: The most that the rows may use, until all their results are committed.
        margin_tokens: Further tokens that are reserved for attachments, and for answers without a limit.
        attachments, attached_bytes: The most that one row has.
        state: `PREPARING`, `UNCONFIRMED`, or the provider's word for it.
        creating_us: When its creation was about to be requested.
        done: How many rows the provider says it has finished.
        files: Our files at the provider. The first is the input.
        settled: How many outcomes are committed. They are committed in a fixed order.
        origin: Which of the model's endpoints has it; None if the model had only one.
        lineage: That of its batch, which may finish before the job does.
    """

    token: str
    batch: int
    tenant: str
    handler: str
    backend: str
    endpoint: dict[str, Any] | None
    account: str
    rows: int = 0
    input_tokens: int = 0
    reserved_tokens: int = 0
    reserved_nanocost: int = 0
    margin_tokens: int = 0
    attachments: int = 0
    attached_bytes: int = 0
    state: str = PREPARING
    creating_us: int = 0
    id: str = ""
    done: int = 0
    files: tuple[str, ...] = ()
    settled: int = 0
    origin: Origin | None = None
    lineage: Lineage = NO_LINEAGE


class ProviderBatchView(msgspec.Struct, frozen=True):
    """A batch at the provider.

    Attributes:
        token: The name that it has in the provider's metadata and in the ids of its rows.
        id: The provider's id; empty until its creation is confirmed.
        state: In the provider's words, or ``abandoned`` if our batch was cancelled before this one ended.
        done: The rows that the provider says it has finished.
    """

    token: str
    id: str
    state: str
    rows: int
    done: int = 0

    def __str__(self) -> str:
        """Return a text such as ``batch_abc: in_progress, 40 of 100 rows done``."""
        rows = f"{self.rows:,} {'row' if self.rows == 1 else 'rows'}"
        return f"{self.id}: {self.state}, " + (f"{self.done:,} of {rows} done" if self.done else rows)


def runs_at_provider(views: Iterable[ProviderBatchView]) -> bool:
    """Return whether the provider was working on any of these jobs when it was last asked."""
    return any(view.state in _RUNNING for view in views)


def provider_batch_views(meta: Meta, *, finished: bool) -> tuple[ProviderBatchView, ...]:
    """Return the latest jobs of a batch. Their stored states are no longer updated once the batch has `finished`."""
    views = msgspec.convert(meta.get("provider_batches", ()), tuple[ProviderBatchView, ...])
    return tuple(
        msgspec.structs.replace(view, state=ABANDONED) if finished and view.state in _OPEN else view for view in views
    )

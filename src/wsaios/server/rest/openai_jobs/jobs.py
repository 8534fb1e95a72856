"""The batch object of the OpenAI API, and the records that hold it.

The scheduler's own batch has the state of every row. A job adds what comes before it, validation, and what comes after
it, the output files.
"""

from collections.abc import Iterable, Sequence
from typing import Final, Literal

import msgspec

from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.openai_records import CANCELS, CUSTOM_IDS, JOB_KEYS, JOBS, OPEN_JOBS
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.requests import PutRecords, Responder
from wsaios.server.access.identity import Identity
from wsaios.server.rest.openai_jobs.ids import BATCH, is_id

Status = Literal["validating", "failed", "in_progress", "finalizing", "completed", "expired", "cancelling", "cancelled"]
IDS_PER_PAGE: Final = 200
ENDED: Final = frozenset({"failed", "completed", "expired", "cancelled"})
_PAGE: Final = 1000
_US: Final = 1_000_000


class LineError(msgspec.Struct):
    """Why a batch failed before it ran. `line` counts from 1."""

    code: str
    message: str
    param: str | None = None
    line: int | None = None


class LineErrors(msgspec.Struct):
    """The first errors of an input file."""

    data: list[LineError]
    object: Literal["list"] = "list"


class RequestCounts(msgspec.Struct):
    """The lines of a batch. Those that were cancelled or expired are not `failed`."""

    total: int = 0
    completed: int = 0
    failed: int = 0


class InputDetails(msgspec.Struct):
    """The input tokens that the provider had cached."""

    cached_tokens: int = 0


class OutputDetails(msgspec.Struct):
    """The output tokens that went into reasoning."""

    reasoning_tokens: int = 0


class BatchUsage(msgspec.Struct):
    """The tokens of a batch, including those of failed requests."""

    input_tokens: int = 0
    output_tokens: int = 0
    total_tokens: int = 0
    input_tokens_details: InputDetails = msgspec.field(default_factory=InputDetails)
    output_tokens_details: OutputDetails = msgspec.field(default_factory=OutputDetails)


class BatchObject(msgspec.Struct):
    """A batch. Times are Unix seconds."""

    id: str
    endpoint: str
    input_file_id: str
    completion_window: str
    created_at: int
    expires_at: int
    metadata: dict[str, str] | None
    object: Literal["batch"] = "batch"
    status: Status = "validating"
    model: str | None = None
    errors: LineErrors | None = None
    output_file_id: str | None = None
    error_file_id: str | None = None
    in_progress_at: int | None = None
    finalizing_at: int | None = None
    completed_at: int | None = None
    failed_at: int | None = None
    expired_at: int | None = None
    cancelling_at: int | None = None
    cancelled_at: int | None = None
    request_counts: RequestCounts = msgspec.field(default_factory=RequestCounts)
    usage: BatchUsage = msgspec.field(default_factory=BatchUsage)

    def enter(self, status: Status, now: float) -> None:
        """Set the status, and the time at which it began."""
        self.status = status
        setattr(self, f"{status}_at", int(now))


class Job(msgspec.Struct):
    """A batch as it is stored.

    Attributes:
        creator: Whose role and quotas apply when its rows are submitted.
        deadline: `expires_at`, without rounding.
        output_kept_s: How long its output and error files are kept.
        number: The id of the scheduler's batch; 0 until the input has been validated.
        traceparent: The span of the request that created it.
    """

    batch: BatchObject
    creator: Identity
    deadline: float
    output_kept_s: int
    number: int = 0
    traceparent: str | None = None

    @property
    def key(self) -> str:
        """The key of its records."""
        return tenant_key(self.creator.tenant, self.batch.id)


class Jobs:
    """The jobs of all tenants.

    Only the holder of a job's lock changes it. A request to cancel is a record of its own, so any server can make one.
    """

    def __init__(self, responder: Responder) -> None:
        self._ask = responder.ask
        self._jobs = Records(responder.ask, JOBS)
        self._open = Records(responder.ask, OPEN_JOBS)
        self._cancels = Records(responder.ask, CANCELS)
        self._custom_ids = Records(responder.ask, CUSTOM_IDS)
        self._keys = Records(responder.ask, JOB_KEYS)

    async def create(self, job: Job, token: str, digest: str) -> None:
        """Store a new job, and for a day the `token` of its Idempotency-Key, if any, with its request's `digest`."""
        changes = [RecordChange(OPEN_JOBS, job.key, b"")]
        if token:
            value = msgspec.json.encode([job.batch.id, digest])
            changes.append(RecordChange(JOB_KEYS, token, value, (job.batch.created_at + 86_400) * _US))
        await self.save(job, changes)

    async def created_with(self, token: str) -> tuple[str, str] | None:
        """Return the batch id and the digest that were stored with a token."""
        stored = await self._keys.get(token)
        return None if stored is None else msgspec.json.decode(stored, type=tuple[str, str])

    async def save(self, job: Job, also: Iterable[RecordChange] = (), until: float = 0) -> None:
        """Store a job in one commit with other changes. It is kept `until` that time, or for good."""
        stored = RecordChange(JOBS, job.key, msgspec.json.encode(job), int(until * _US))
        await self._ask(PutRecords([stored, *also]))

    async def close(self, job: Job, until: float) -> None:
        """Delete what only an unfinished job needs, and keep the job itself `until` that time."""
        while page := await self._custom_ids.scan(f"{job.batch.id}/", limit=20):
            await self._custom_ids.write(delete=[record.key for record in page])
        await self.save(job, [RecordChange(OPEN_JOBS, job.key, None)], until)

    async def get(self, tenant: str, batch_id: str) -> Job | None:
        """Return a tenant's job, or None if it has no such job."""
        return await self.by_key(tenant_key(tenant, batch_id)) if is_id(batch_id, BATCH) else None

    async def by_key(self, key: str) -> Job | None:
        """Return the job with this key, if there is one."""
        stored = await self._jobs.get(key)
        return None if stored is None else msgspec.json.decode(stored, type=Job)

    async def page(self, tenant: str, after: str, limit: int) -> list[Job]:
        """Return a tenant's jobs that are older than the id `after` (empty: all), newest first."""
        records = await self._jobs.scan(tenant_key(tenant), after and tenant_key(tenant, after), limit, descending=True)
        return [msgspec.json.decode(record.value, type=Job) for record in records]

    async def open_keys(self) -> list[str]:
        """Return the keys of the jobs that have not been closed."""
        keys: list[str] = []
        while True:
            page = await self._open.scan(after=keys[-1] if keys else "", limit=_PAGE)
            keys += [record.key for record in page]
            if len(page) < _PAGE:
                return keys

    async def ask_to_cancel(self, job: Job, now: float, until: float) -> None:
        """Store a request to cancel, which is kept `until` that time."""
        await self._cancels.put(job.key, b"%d" % now, int(until * _US))

    async def cancelling_at(self, job: Job) -> int | None:
        """Return when a job was asked to cancel, if it was."""
        stored = await self._cancels.get(job.key)
        return None if stored is None else int(stored)

    async def save_custom_ids(self, job: Job, custom_ids: Sequence[str]) -> None:
        """Store the custom_id of each row, since the input file may be deleted while the batch runs."""
        for first in range(0, len(custom_ids), 10 * IDS_PER_PAGE):
            starts = range(first, min(first + 10 * IDS_PER_PAGE, len(custom_ids)), IDS_PER_PAGE)
            pages = ((at, msgspec.json.encode(custom_ids[at : at + IDS_PER_PAGE])) for at in starts)
            await self._ask(PutRecords([RecordChange(CUSTOM_IDS, f"{job.batch.id}/{at}", ids) for at, ids in pages]))

    async def custom_ids(self, job: Job, first: int) -> list[str]:
        """Return the page of custom ids that begins after `first` rows, a multiple of `IDS_PER_PAGE`."""
        stored = await self._custom_ids.get(f"{job.batch.id}/{first}")
        return msgspec.json.decode(stored or b"[]", type=list[str])

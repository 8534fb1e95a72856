"""The Batch API."""

import re
import time
from hashlib import sha256
from typing import Annotated, Final, Literal

import msgspec

from wsaios.inference.formats.batch_lines import standard_url
from wsaios.kernel.errors import IdempotencyConflict, InvalidInput
from wsaios.kernel.ports.trace_context import current_trace
from wsaios.server.access.identity import Role
from wsaios.server.rest.headers import idempotency_key
from wsaios.server.rest.openai.errors import Refusal
from wsaios.server.rest.openai.files import ExpiresAfter, file_of
from wsaios.server.rest.openai.lists import ListPage, check_after, list_page
from wsaios.server.rest.openai.routing import openai_routes
from wsaios.server.rest.openai_jobs.file_store import KEPT_S
from wsaios.server.rest.openai_jobs.ids import BATCH, new_id
from wsaios.server.rest.openai_jobs.jobs import ENDED, BatchObject, Job
from wsaios.server.rest.parameters import token_of
from wsaios.server.rest.routing import Call

routes: Final = openai_routes()
MAX_WINDOW_S: Final = 86_400
_WINDOW: Final = re.compile(r"([1-9][0-9]{0,4})([smh])")
_UNITS_S: Final = {"s": 1, "m": 60, "h": 3600}
Metadata = Annotated[
    dict[Annotated[str, msgspec.Meta(max_length=64)], Annotated[str, msgspec.Meta(max_length=512)]],
    msgspec.Meta(max_length=16),
]


class BatchRequest(msgspec.Struct):
    """A batch to create. `completion_window` is ``24h``, or a shorter time such as ``90m`` or ``30s``."""

    input_file_id: str
    endpoint: Literal[
        "/v1/chat/completions",
        "/v1/completions",
        "/v1/embeddings",
        "/v1/responses",
        "/chat/completions",
        "/completions",
        "/embeddings",
        "/responses",
        "/v1/rerank",
        "/rerank",
    ]
    completion_window: str
    metadata: Metadata | None = None
    output_expires_after: ExpiresAfter | None = None


@routes.add("POST", "/batches", Role.SUBMITTER, idempotent=True)
async def openai_create_batch(call: Call, body: BatchRequest) -> BatchObject:
    """Create a batch. Errors in its file are found afterwards, and make its status `failed`."""
    runner = call.gateway.openai
    token = token_of(call, "openai batch")
    if not token:
        return await _create(call, body, "", "")
    digest = sha256(msgspec.json.encode(body, order="sorted")).hexdigest()
    async with runner.lock(token):
        earlier = await runner.jobs.created_with(token)
        if earlier is None:
            return await _create(call, body, token, digest)
    if earlier[1] != digest:
        raise IdempotencyConflict(idempotency_key(call.request.scope) or "", earlier[0])
    return await openai_get_batch(call, earlier[0])


@routes.add("GET", "/batches", Role.VIEWER)
async def openai_list_batches(
    call: Call, after: str = "", limit: Annotated[int, msgspec.Meta(ge=1, le=100)] = 20
) -> ListPage[BatchObject]:
    """List batches, newest first."""
    runner = call.gateway.openai
    jobs = await runner.jobs.page(call.identity.tenant, check_after(after, BATCH), limit + 1)
    return list_page([await runner.view(job) for job in jobs[:limit]], has_more=len(jobs) > limit)


@routes.add("GET", "/batches/{batch_id}", Role.VIEWER)
async def openai_get_batch(call: Call, batch_id: str) -> BatchObject:
    """Get a batch's status and progress."""
    return await call.gateway.openai.view(await _job_of(call, batch_id))


@routes.add("POST", "/batches/{batch_id}/cancel", Role.SUBMITTER)
async def openai_cancel_batch(call: Call, batch_id: str) -> BatchObject:
    """Cancel a batch. The lines that have finished stay in its output file."""
    runner = call.gateway.openai
    job = await _job_of(call, batch_id)
    now = time.time()
    if job.batch.status not in ENDED and await runner.jobs.cancelling_at(job) is None:
        await runner.jobs.ask_to_cancel(job, now, now + KEPT_S)
        if call.identity.role >= Role.OPERATOR:
            await call.guard.audit("cancel", batch_id)
        # Either this sees the submitted rows, or the runner sees the request after it has submitted them.
        job = await _job_of(call, batch_id)
    batch = await runner.view(job)
    if batch.status in ENDED - {"cancelled"}:
        raise Refusal(409, f"Cannot cancel a batch with status '{batch.status}'.")
    if batch.status != "cancelled":
        await runner.cancel_rows(job)
    return batch


async def _create(call: Call, body: BatchRequest, token: str, digest: str) -> BatchObject:
    runner = call.gateway.openai
    now = time.time()
    window_s = _seconds(body.completion_window)
    file = await file_of(call, body.input_file_id, "input_file_id")
    if file.purpose != "batch":
        raise InvalidInput("input_file_id", f"must be a file with the purpose 'batch', not {file.purpose!r}")
    endpoint = standard_url(body.endpoint)
    batch = BatchObject(
        new_id(BATCH), endpoint, file.id, body.completion_window, int(now), int(now) + window_s, body.metadata
    )
    kept_s = body.output_expires_after.seconds if body.output_expires_after else KEPT_S
    span = current_trace()
    job = Job(batch, call.identity, now + window_s, kept_s, traceparent=span.traceparent if span else None)

    async def create(_: object) -> None:
        await runner.jobs.create(job, token, digest)

    # This refuses a tenant whose quota is used up. Whether the lines fit is known only after validation.
    await call.guard.quotas.charge(call.identity.tenant, 0, 0, create, None)
    runner.start(job.key)
    return batch


async def _job_of(call: Call, batch_id: str) -> Job:
    job = await call.gateway.openai.jobs.get(call.identity.tenant, batch_id)
    if job is None:
        raise Refusal(404, f"No batch found with id {batch_id!r:.100}.", param="id")
    return job


def _seconds(window: str) -> int:
    given = _WINDOW.fullmatch(window)
    seconds = int(given[1]) * _UNITS_S[given[2]] if given else 0
    if not 0 < seconds <= MAX_WINDOW_S:
        raise InvalidInput("completion_window", "must be '24h', or a shorter time such as '90m' or '30s'")
    return seconds

"""Turn a job's input file into a batch of the scheduler."""

import asyncio
from contextlib import suppress
from tempfile import TemporaryFile

from wsaios.engines.tenant_threads import in_turn
from wsaios.inference.formats.batch_lines import standard_url
from wsaios.kernel.errors import Forbidden, InvalidInput, NotPossible, QuotaExceeded, WsaiosError
from wsaios.kernel.tasks.task import BULK_TO, MODEL, Batch
from wsaios.scheduler import requests
from wsaios.scheduler.api.locks import LockHolder
from wsaios.server.access.guard import Guard
from wsaios.server.rest.openai_jobs.file_store import FileStore
from wsaios.server.rest.openai_jobs.input_lines import InputLines
from wsaios.server.rest.openai_jobs.jobs import Job, Jobs, LineError


def batch_key(job: Job) -> str:
    """Return the key by which a job finds its scheduler's batch again after a crash."""
    return f"openai:{job.batch.id}"


async def submit(
    job: Job, guard: Guard, files: FileStore, jobs: Jobs, lock: LockHolder, line_bytes: int
) -> Batch | list[LineError]:
    """Validate the input and submit all its lines, or return why none was submitted."""
    gone = [LineError("file_not_found", "The input file was deleted or has expired.", "input_file_id")]
    file = await files.get(job.creator.tenant, job.batch.input_file_id)
    if file is None:
        return gone
    with TemporaryFile() as copy:
        try:
            async for chunk in files.read(file):
                await asyncio.to_thread(copy.write, chunk)
        except NotPossible:
            return gone
        lines = InputLines(copy, job.batch.endpoint, line_bytes, lambda model: guard.offers(MODEL + model))
        await in_turn(("lines", job.creator.tenant), lines.check)
        if lines.errors:
            return lines.errors
        await jobs.save_custom_ids(job, [line.custom_id for line in lines.lines])
        try:
            return await _upload(job, guard, lines, lock)
        except (QuotaExceeded, Forbidden) as error:
            return [LineError("insufficient_quota", str(error))]
        except InvalidInput as error:
            if error.row is None:
                raise
            return [LineError("invalid_request", f"'body' {error.reason}", "body", lines.lines[error.row - 1].number)]


async def _upload(job: Job, guard: Guard, lines: InputLines, lock: LockHolder) -> Batch:
    options: dict[str, object] = {
        "priority": min(BULK_TO, guard.max_priority),
        "deadline": job.deadline,
        "expires_at": job.deadline,
    }
    options["traceparent"] = job.traceparent
    meta = {"name": job.batch.id, "openai_job": standard_url(job.batch.endpoint)}
    # The rows are kept until their results are in the output file, however short the ledger's retention is.
    opening = requests.BatchOpen(f"{MODEL}{lines.model}", options, keep=True, meta=meta, key=batch_key(job))
    guard.expect_upload(len(lines.lines), 0)
    handle = await guard.ask(opening)
    chunks = lines.chunks()
    try:
        while (chunk := await in_turn(("lines", job.creator.tenant), next, chunks, None)) is not None:
            await guard.ask(requests.BatchRows(handle, chunk))
        await lock.confirm()
        return await guard.ask(requests.BatchSeal(handle))
    except BaseException:
        with suppress(WsaiosError):
            await guard.ask(requests.BatchAbort(handle))
        raise

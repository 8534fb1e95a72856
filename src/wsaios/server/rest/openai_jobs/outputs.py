"""Read a job's progress from the scheduler's batch, and write its output and error files."""

import time
from collections.abc import AsyncIterator

from wsaios.inference.formats.batch_lines import error_line, output_line
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ids import decode
from wsaios.kernel.reports.views import BatchView, RowResult
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler import requests
from wsaios.scheduler.requests import Responder
from wsaios.server.rest.openai_jobs.file_store import BATCH_OUTPUT, FileObject, FileStore
from wsaios.server.rest.openai_jobs.ids import FILE, new_id
from wsaios.server.rest.openai_jobs.jobs import (
    IDS_PER_PAGE,
    BatchUsage,
    InputDetails,
    Job,
    Jobs,
    OutputDetails,
    RequestCounts,
)


async def read_progress(responder: Responder, job: Job) -> BatchView:
    """Set a job's counts and usage from the scheduler's batch, and return that."""
    view = await responder.ask(requests.BatchStatusOf(job.number))
    (used,) = await responder.ask(requests.GetUsage(batch=job.number))
    completed = view.ended.get(State.SUCCEEDED.word, 0)
    job.batch.request_counts = RequestCounts(view.rows, completed, view.done - completed - not_run(view))
    job.batch.usage = BatchUsage(
        used.input_tokens,
        used.output_tokens,
        used.input_tokens + used.output_tokens,
        InputDetails(used.cached_input_tokens),
        OutputDetails(used.reasoning_tokens),
    )
    return view


def not_run(view: BatchView) -> int:
    """Return how many rows were cancelled or have expired."""
    return view.ended.get(State.CANCELLED.word, 0) + view.ended.get(State.EXPIRED.word, 0)


class Outputs:
    """Writes the files of a job whose rows have all ended. With `expired`, cancelled rows are reported as expired."""

    def __init__(self, responder: Responder, files: FileStore, jobs: Jobs, job: Job, *, expired: bool) -> None:
        self._responder = responder
        self._files = files
        self._jobs = jobs
        self._job = job
        self._expired = expired

    async def write(self) -> list[RecordChange]:
        """Write each file that has lines, set its id in the job, and return the changes that publish the files."""
        batch = self._job.batch
        changes = []
        if batch.request_counts.completed:
            batch.output_file_id, published = await self._write("output", self._output_lines())
            changes += published
        if batch.request_counts.completed < batch.request_counts.total:
            batch.error_file_id, published = await self._write("error", self._error_lines())
            changes += published
        return changes

    async def _write(self, kind: str, lines: AsyncIterator[bytes]) -> tuple[str, list[RecordChange]]:
        job = self._job
        now = int(time.time())
        file = FileObject(new_id(FILE), f"{job.batch.id}_{kind}.jsonl", BATCH_OUTPUT, now, now + job.output_kept_s)
        return file.id, await self._files.write(job.creator.tenant, file, lines, job.key)

    async def _output_lines(self) -> AsyncIterator[bytes]:
        async for custom_id, row in self._rows():
            if row.state == State.SUCCEEDED.word:
                yield output_line(decode(row.id), custom_id, row.result)

    async def _error_lines(self) -> AsyncIterator[bytes]:
        async for custom_id, row in self._rows():
            state = State[row.state.upper()]
            if state != State.SUCCEEDED:
                state = State.EXPIRED if self._expired and state == State.CANCELLED else state
                yield error_line(decode(row.id), custom_id, state, row.failure)

    async def _rows(self) -> AsyncIterator[tuple[str, RowResult]]:
        job = self._job
        for first in range(0, job.batch.request_counts.total, IDS_PER_PAGE):
            custom_ids = await self._jobs.custom_ids(job, first)
            done = 0
            while done < len(custom_ids):
                rows = await self._responder.ask(
                    requests.BatchResults(job.number, first + done, len(custom_ids) - done)
                )
                for row in rows:
                    if row.failure is None and row.state != State.SUCCEEDED.word:
                        raise NotPossible("finalize", job.batch.id, "being replayed")
                    yield custom_ids[done], row
                    done += 1

"""Let a row wait for an answer that another batch has already ordered, so that it is not paid for twice.

A *job* is one batch at a provider's batch API, and is identified by its token. If another batch has a row's request in
an open job, the row stays pending until that job's results have been collected.
"""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.batches.reuse import AWAITS_PROVIDER, pays_again_note, waits_for_jobs
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, Flag, Task
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable

_CHUNK_ROWS: Final = 1000


class AwaitedJobs:
    """Keeps such rows pending, and makes them ready when a job has been collected, so that they are looked up again.

    Attributes:
        batches: The ids of the batches that have waiting rows. Their metadata lists the jobs under `awaited_jobs`.
    """

    def __init__(self, table: TaskTable, cycle: DispatchCycle) -> None:
        self._table = table
        self._stops = cycle.stops
        self._provider_rows = cycle.provider_rows
        # The batches whose waiting rows are being made ready.
        self._waking: set[int] = set()
        self.batches: set[int] = set()

    def recover(self) -> None:
        """Watch the batches whose rows were waiting under the previous core."""
        for batch in self._table.batches.values():
            if batch.meta.get("awaited_jobs"):
                self._watch(batch)

    def open_jobs(self, batch: Batch) -> frozenset[str]:
        """Return the tokens of the jobs of the tenant's other batches whose results have not been collected."""
        jobs = self._provider_rows.jobs.values()
        others = (job for job in jobs if job.tenant == batch.tenant and job.batch != batch.id)
        # `settled` counts the rows whose outcomes are committed.
        return frozenset(job.token for job in others if job.settled < job.rows)

    def is_waking(self, batch: int) -> bool:
        """Return whether the waiting rows of a batch are being made ready."""
        return batch in self._waking

    def holds(self, batch: Batch, definition: BatchDefinition, task: Task, token: str) -> bool:
        """Decide about a ready row whose request is in the job `token`. Return True if it must not start yet.

        A row that can wait for the job becomes pending. If it cannot, the user is warned that it is paid for again.
        """
        table = self._table
        job = self._provider_rows.jobs.get(token)
        if job is None or job.settled >= job.rows:
            # The results have arrived since the look-up, so the row needs another one.
            return True
        if not self._may_wait(batch, definition, job):
            self._warn_of_second_payment(batch, job)
            return False
        if token not in batch.meta.setdefault("awaited_jobs", []):
            batch.meta["awaited_jobs"].append(token)
            table.touch_batch(batch)
            self._watch(batch)
        task.body.flags |= Flag.AWAITS_JOB
        table.move(task, State.PENDING, AWAITS_PROVIDER)
        return True

    def run(self) -> None:
        """Wake the rows of each batch that no longer waits for one of its jobs."""
        for batch_id in sorted(self.batches - self._waking):
            batch = self._table.batches.get(batch_id)
            if batch is None or not batch.meta.get("awaited_jobs"):
                self.batches.discard(batch_id)
                continue
            # A batch stops waiting if it must hurry to finish in time, or if its remaining rows are being failed.
            gives_up = self._provider_rows.is_late(batch_id) or batch_id in self._stops.failing
            still_awaited = frozenset() if gives_up else self.open_jobs(batch)
            if ended_jobs := set(batch.meta["awaited_jobs"]) - still_awaited:
                self._waking.add(batch_id)
                row_ids = iter(walk([IdRange(*part) for part in batch.ranges]))
                self._wake(batch, ended_jobs, row_ids, QueryResult())

    def _may_wait(self, batch: Batch, definition: BatchDefinition, job: Job) -> bool:
        """Return whether the rows of a batch may wait for the job of another batch.

        They do only if their batch uses a provider's batch API itself, or if both batches write the same output file,
        which a command stores as ``out`` in the metadata.
        """
        output_file = batch.meta.get("out")
        other = self._table.batches.get(job.batch)
        # The job of a batch that was cancelled is being cancelled too, so it ends soon.
        other_file = output_file if other is None else other.meta.get("out")
        waits = waits_for_jobs(provider_batch=definition.provider_batch, out=output_file, other_out=other_file)
        # A job is collected only by a process that has its handler.
        can_collect = job.handler in self._table.executor.handlers
        return waits and definition.reuse and can_collect and not self._provider_rows.is_late(batch.id)

    def _warn_of_second_payment(self, batch: Batch, job: Job) -> None:
        if "pays_again_for" not in batch.meta:
            batch.meta["pays_again_for"] = encode(job.batch, "batch")
            self._table.touch_batch(batch)
            # A batch of `batch run` or `map` has a key, and those show the note themselves.
            if "key" not in batch.meta:
                self._table.warn(pays_again_note(batch.meta["pays_again_for"]), batch=encode(batch.id, "batch"))

    def _watch(self, batch: Batch) -> None:
        self.batches.add(batch.id)
        self._provider_rows.watch(batch)

    def _wake(self, batch: Batch, ended_jobs: set[str], row_ids: Iterator[int], loaded: QueryResult) -> None:
        """Make the loaded rows ready and load the next ones. The jobs stay in the batch until all rows are ready."""
        table = self._table
        for task in table.adopt(loaded.tasks):
            if task.body.flags & Flag.AWAITS_JOB and task.state == State.PENDING:
                table.move(task, State.READY, "it no longer waits for the provider's answer")
                table.executor.offer(task, table.shards[task.shard])
            elif task.body.flags & Flag.AWAITS_JOB and task.state == State.PAUSED:
                task.body.resume_to = State.READY
                table.touch(task)
        if table.batches.get(batch.id) is not batch:
            self._waking.discard(batch.id)
        elif chunk := tuple(islice(row_ids, _CHUNK_ROWS)):
            table.ask(ById(chunk), partial(self._wake, batch, ended_jobs, row_ids))
        else:
            self._waking.discard(batch.id)
            batch.meta["awaited_jobs"] = [token for token in batch.meta["awaited_jobs"] if token not in ended_jobs]
            table.touch_batch(batch)

"""Let a row wait for the answer that a provider's batch still owes to another batch with the same request."""

from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final

from wsaios.kernel.batch_definition import BatchDefinition
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.reuse import AWAITED_JOBS, AWAITS_PROVIDER, PAYS_AGAIN, pays_again_note, waits_for_jobs
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Flag, Task
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.state.task_table import TaskTable

_CHUNK_ROWS: Final = 1000


class AwaitedJobs:
    """Keeps such rows pending, and makes them ready when a job has been collected, so that they are looked up again.

    Attributes:
        batches: The batches that wait for jobs.
    """

    def __init__(self, table: TaskTable, cycle: DispatchCycle) -> None:
        self._table = table
        self._stops = cycle.stops
        self._rows = cycle.provider_rows
        self._waking: set[int] = set()
        self.batches: set[int] = set()

    def recover(self) -> None:
        """Go on waiting where the previous core has."""
        for batch in self._table.batches.values():
            if batch.meta.get(AWAITED_JOBS):
                self._watch(batch)

    def open_jobs(self, batch: Batch) -> frozenset[str]:
        """Return the tokens of the jobs of the tenant's other batches whose results have not been collected."""
        others = (job for job in self._rows.jobs.values() if job.tenant == batch.tenant and job.batch != batch.id)
        return frozenset(job.token for job in others if job.settled < job.rows)

    def is_waking(self, batch: int) -> bool:
        """Return whether the waiting rows of a batch are being made ready."""
        return batch in self._waking

    def holds(self, batch: Batch, definition: BatchDefinition, task: Task, token: str) -> bool:
        """Return whether a ready row, whose request is in this job, must not start yet. If it may, warn of the cost."""
        table = self._table
        job = self._rows.jobs.get(token)
        if job is None or job.settled >= job.rows:
            # The results have arrived since the look-up, so the row needs another one.
            return True
        out = batch.meta.get("out")
        other = table.batches.get(job.batch)
        # The job of a batch that was cancelled is being cancelled too, so it ends soon.
        other_out = out if other is None else other.meta.get("out")
        waits = waits_for_jobs(provider_batch=definition.provider_batch, out=out, other_out=other_out)
        # A job is collected only by a process that has its handler.
        if not (waits and definition.reuse and job.handler in table.executor.handlers) or self._rows.is_late(batch.id):
            if PAYS_AGAIN not in batch.meta:
                batch.meta[PAYS_AGAIN] = encode(job.batch, "batch")
                table.touch_batch(batch)
                if "key" not in batch.meta:  # otherwise `batch run` or `map` tells its user
                    table.warn(pays_again_note(batch.meta[PAYS_AGAIN]), batch=encode(batch.id, "batch"))
            return False
        if token not in batch.meta.setdefault(AWAITED_JOBS, []):
            batch.meta[AWAITED_JOBS].append(token)
            table.touch_batch(batch)
            self._watch(batch)
        task.body.flags |= Flag.AWAITS_JOB
        table.move(task, State.PENDING, AWAITS_PROVIDER)
        return True

    def run(self) -> None:
        """Wake the rows of each batch that no longer waits for one of its jobs."""
        for batch_id in sorted(self.batches - self._waking):
            batch = self._table.batches.get(batch_id)
            if batch is None or not batch.meta.get(AWAITED_JOBS):
                self.batches.discard(batch_id)
                continue
            gives_up = self._rows.is_late(batch_id) or batch_id in self._stops.failing
            if ended := set(batch.meta[AWAITED_JOBS]) - (frozenset() if gives_up else self.open_jobs(batch)):
                self._waking.add(batch_id)
                self._wake(batch, ended, iter(walk([IdRange(*part) for part in batch.ranges])), QueryResult())

    def _watch(self, batch: Batch) -> None:
        self.batches.add(batch.id)
        self._rows.watch(batch)

    def _wake(self, batch: Batch, ended: set[str], ids: Iterator[int], loaded: QueryResult) -> None:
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
        elif chunk := tuple(islice(ids, _CHUNK_ROWS)):
            table.ask(ById(chunk), partial(self._wake, batch, ended, ids))
        else:
            self._waking.discard(batch.id)
            batch.meta[AWAITED_JOBS] = [token for token in batch.meta[AWAITED_JOBS] if token not in ended]
            table.touch_batch(batch)

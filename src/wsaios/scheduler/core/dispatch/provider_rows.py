"""Dispatch the rows of batches that use a provider's batch API.

These rows run in a special lane, the provider lane, which groups them into *jobs*: one job is one batch at the
provider. Their attempts take no slot, and keep running when the scheduler restarts. A job's `settled` counts the rows
whose outcomes are committed, and its `done` those that the provider says it has finished.

Rate limits and timeouts don't apply to them. A later stage whose model has no batch API is called directly.
"""

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Any, Final

import msgspec

from wsaios.definitions.provider_batch_options import why_no_batch_api
from wsaios.kernel.batches.batch_definition import BatchDefinition, Stop, definition_of
from wsaios.kernel.costs.usage import Spend
from wsaios.kernel.ids import encode
from wsaios.kernel.models.cascade import cascade_of
from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.job_actions import WantRows
from wsaios.kernel.providers.provider_batch import AT_PROVIDER, JOBS, PROVIDER_LANE, Job, Ref
from wsaios.kernel.states import State
from wsaios.kernel.tasks.limit import MANY
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Batch, Flag, Shard, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.dispatch.online_pace import pace_of, probe_rows, store_pace, switch_us
from wsaios.scheduler.core.dispatch.outages.provider_failures import ProviderFailures
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable

_FIRST_ROWS: Final = 16
"""How many rows are dispatched at first. After that the provider lane says how many it wants, based on their size."""
_TRIAL_ROWS: Final = 3
"""How many direct calls run at a time while a batch is on trial."""
_ROWS_WORTH_A_TRIAL: Final = 100
_ASSUMED_OUTPUT_TOKENS: Final = 500
_CHECKED_ROWS: Final = 1000
"""How many rows at the front of a window are checked at a time for answers that an earlier job may have."""


def at_provider(task: Task) -> bool:
    """Return whether a task's current attempt is in the lane of provider batches."""
    return task.state == State.RUNNING and task.body.reason == AT_PROVIDER


class ProviderRows:
    """Decides whether rows go to the batch API or are sent as direct calls.

    Rows for the batch API are dispatched whenever the provider lane asks for more.

    A large batch may first be *on trial*: a few rows are sent directly until one succeeds, so that a wrong request is
    found before a whole job is sent.

    Attributes:
        jobs: The open jobs, by token.
        job_tasks: The tasks of each open job that this core created, by token.
        on_trial: The batches and handlers that are on trial, for as long as `is_untried` holds. After a restart, the
            provider lane asks for this again.
        inherited_jobs: The tokens of the open jobs that an earlier core created.
        used: Whether `run` has anything to do.
        again_us: When `run` has to be called again, if no event arrives.
    """

    def __init__(
        self,
        table: TaskTable,
        stops: Stops,
        provider_failures: ProviderFailures,
        look_up_answers: Callable[[Sequence[int]], None],
    ) -> None:
        """`look_up_answers` gives ready tasks the answers that their earlier jobs have left, in a later step."""
        self._table = table
        self._stops = stops
        self._provider_failures = provider_failures
        self._look_up_answers = look_up_answers
        self._parked_shards: set[int] = set()
        self._shards_awaiting_job: set[int] = set()
        self._rows_wanted: dict[tuple[int, str], int] = {}
        self._watched_batches: set[int] = set()
        self.jobs: dict[str, Job] = {}
        self.job_tasks: dict[str, set[int]] = {}
        self.on_trial: set[tuple[int, str]] = set()
        self.inherited_jobs: set[str] = set()
        self.used = False
        self.again_us: int | None = None

    def load(self, facts: Iterable[tuple[str, str, Any]]) -> None:
        """Load the jobs that are open."""
        self.jobs = {key: msgspec.convert(value, Job) for component, key, value in facts if component == JOBS}
        self._watched_batches = {job.batch for job in self.jobs.values()}
        self.inherited_jobs = set(self.jobs)
        self.used = bool(self.jobs)

    def reserved(self, owner: int | str) -> Spend | None:
        """Return the most that the open jobs of a batch or a tenant may still use; None if they have no rows left."""
        return _reserved(job for job in self.jobs.values() if owner in (job.batch, job.tenant)) if self.jobs else None

    def reserved_below(self, account: str) -> Spend | None:
        """Return the same for the batches below an account."""
        return _reserved(job for job in self.jobs.values() if account in job.lineage.accounts) if self.jobs else None

    def is_live(self, ref: Ref) -> bool:
        """Return whether this is still the task's current attempt, and is in the provider lane."""
        task_id, fence = ref
        task = self._table.tasks.get(task_id)
        return task is not None and task.fence == fence and at_provider(task)

    def is_late(self, batch_id: int) -> bool:
        """Return whether a batch's jobs have to be cancelled, so that it finishes in time."""
        batch = self._table.batches.get(batch_id)
        return batch is not None and _is_late(batch, definition_of(batch.meta))

    def sends(self, batch_id: int, handler: str) -> bool:
        """Return whether the next rows of a batch's handler go to the batch API."""
        batch = self._table.batches.get(batch_id)
        if batch is None or not batch.meta.get("definition", {}).get("provider_batch"):
            return False
        if _is_late(batch, definition_of(batch.meta)) or handler in pace_of(batch).no_api:
            return False
        if (cascade := cascade_of(batch.meta)) is not None and cascade.phase not in {"scoring", "decided"}:
            # The sample is drawn a few rows at a time, and each draw depends on the previous answers. Through the batch
            # API that would take dozens of jobs, one after another.
            return False
        return handler == batch.handler or not why_no_batch_api(handler, self._table.executor.handlers.get(handler))

    def is_untried(self, batch_id: int, handler: str) -> bool:
        """Return whether a large batch has yet to show that its handler's rows can succeed.

        A cascade needs no trial, because its sample consists of direct calls.
        """
        batch = self._table.batches.get(batch_id)
        if batch is None or batch.rows < _ROWS_WORTH_A_TRIAL or cascade_of(batch.meta) is not None:
            return False
        return self._provider_failures.is_judging_first_rows(batch, handler)

    def online_rows(self, window: ShardWindow, limit: int) -> int:
        """Return how many rows of a batch's window may start as direct calls.

        If none may, dispatch at most `limit` of them to the provider lane.
        """
        shard = window.shard
        table = self._table
        batch = table.batches.get(shard.batch)
        # Only a batch that has had jobs can have rows for which one of them has left an answer.
        most = _CHECKED_ROWS if batch is not None and "provider_batches" in batch.meta else MANY
        if most != MANY and self._may_have_answers(window):
            return self._hold_back(window)
        if batch is None or not self.sends(shard.batch, shard.handler):
            return most
        reason = why_no_batch_api(shard.handler, table.executor.handlers[shard.handler])
        if window.lane in table.executor.remote:
            reason = f"the lane {window.lane!r} is on workers"
        self.watch(batch)
        if reason:
            self._stops.stop(batch, Stop("provider_batch", reason))
        elif self.is_late(batch.id):
            return most
        elif (batch.id, shard.handler) in self.on_trial and self.is_untried(batch.id, shard.handler):
            return self._direct_calls_left(_TRIAL_ROWS, shard) or self._hold_back(window)
        elif timing_rows := self._timing_rows(batch, shard):
            return timing_rows
        else:
            self._dispatch(window, min(most, limit))
        return self._hold_back(window)

    def watch(self, batch: Batch) -> None:
        """Check from now on whether a batch that depends on a provider's batch API is short of time."""
        self.used = True
        if batch.id not in self._watched_batches:
            self._watched_batches.add(batch.id)
            self._switch_if_late(batch)

    def want(self, wanted: WantRows) -> bool:
        """Record how many more rows the provider lane wants for a batch's handler, and return whether any are ready."""
        self._rows_wanted[wanted.batch, wanted.handler] = wanted.rows
        return self.has_ready(wanted.batch, wanted.handler)

    def has_ready(self, batch_id: int, handler: str | None = None) -> bool:
        """Return whether rows of a batch wait for the lane to take them."""
        windows = filter(None, map(self._table.executor.windows.get, self._parked_shards - self._shards_awaiting_job))
        own = (
            window for window in windows if window.shard.batch == batch_id and handler in {None, window.shard.handler}
        )
        return any(window.position() is not None for window in own)

    def run(self, is_excluded: Callable[[int], bool]) -> None:
        """Switch the batches that are short of time to direct calls, and let the parked windows be examined again.

        A batch is not switched while it is paused, or while the process is restricted to other batches. Its jobs
        continue at the provider.
        """
        table = self._table
        self.again_us = None
        self._watched_batches &= table.batches.keys()
        self.on_trial = {trial for trial in self.on_trial if self.is_untried(*trial)}
        for batch_id in sorted(self._watched_batches):
            if not is_excluded(batch_id) and not {"all:*", f"batch:{batch_id}"} & table.paused:
                self._switch_if_late(table.batches[batch_id])
        for window in map(table.executor.windows.get, sorted(self._parked_shards)):
            if window is not None and window.parked is Parked.PROVIDER_BATCH:
                table.executor.unpark(window)
        self._parked_shards.clear()
        self._shards_awaiting_job.clear()
        self.used = bool(self._watched_batches)
        if not self.used:
            self._rows_wanted.clear()

    def _hold_back(self, window: ShardWindow) -> int:
        """Remember a window that the cycle will park, so that `run` wakes it. Return 0, its number of direct calls."""
        self._parked_shards.add(window.shard.id)
        return 0

    def _may_have_answers(self, window: ShardWindow) -> bool:
        """Return whether the first rows must wait, because some were cancelled or paused while they were in a job.

        Their answers are looked up once that job has committed its results.
        """
        shard = window.shard
        tasks = self._table.tasks
        first_tasks = filter(None, (tasks.get(task_id) for _, task_id in islice(window, _CHECKED_ROWS)))
        task_ids = [task.id for task in first_tasks if task.body.flags & Flag.LEFT_AT_PROVIDER]
        if not task_ids:
            return False
        self.used = True
        self._watched_batches.add(shard.batch)
        jobs = [job for job in self.jobs.values() if job.batch == shard.batch and job.settled < job.rows]
        # The core does not know the rows of an inherited job, so it assumes that they include these.
        if any(job.token not in self.job_tasks or not self.job_tasks[job.token].isdisjoint(task_ids) for job in jobs):
            self._shards_awaiting_job.add(shard.id)
        else:
            self._look_up_answers(task_ids)
        return True

    def _timing_rows(self, batch: Batch, shard: Shard) -> int:
        """Return how many rows may start as direct calls, to measure a call for a batch with `finish_within_s`."""
        executor = self._table.executor
        measured = executor.run_us(shard.handler) or shard.handler in pace_of(batch).call_us
        if measured or definition_of(batch.meta).finish_within_s is None:
            return 0
        return self._direct_calls_left(probe_rows(batch), shard)

    def _direct_calls_left(self, calls: int, shard: Shard) -> int:
        """Return how many more direct calls may start, if a shard may have so many at a time."""
        return max(0, calls - sum(running.id == shard.id for running in self._table.executor.slots.shards()))

    def _dispatch(self, window: ShardWindow, limit: int) -> None:
        """Start as many of a window's rows in the provider lane as it wants, and at most `limit`."""
        table = self._table
        shard = window.shard
        key = shard.batch, shard.handler
        most = self._rows_wanted.get(key, _FIRST_ROWS)
        tasks = window.take_before(min(most, limit), None, table.now_us) if most else []
        table.executor.touch(window)
        if not tasks:
            return
        self._rows_wanted[key] = most - len(tasks)
        attempts = table.start(tasks, shard)
        for task in tasks:
            task.body.reason = AT_PROVIDER
        table.effects.works.append(Work(shard.handler, PROVIDER_LANE, attempts))

    def _switch_if_late(self, batch: Batch) -> None:
        """Switch a batch to direct calls if it would otherwise miss `finish_within_s`. If not, set a timer for that."""
        table = self._table
        definition = definition_of(batch.meta)
        if definition.finish_within_s is None or _is_late(batch, definition):
            return
        jobs = [job for job in self.jobs.values() if job.batch == batch.id and job.settled < job.rows]
        # The provider's answers finish their rows only if no later stage or model follows.
        done = sum(max(0, job.done - job.settled) for job in jobs if job.handler == batch.handler)
        done = 0 if "then" in batch.meta else done
        rows = max(0, batch.rows - sum(batch.ended.values()) - done)
        tokens = sum(job.reserved_tokens or job.input_tokens + _ASSUMED_OUTPUT_TOKENS * job.rows for job in jobs)
        row_tokens = tokens / max(1, sum(job.rows for job in jobs))
        at_us = switch_us(table, batch, definition.finish_within_s, rows, row_tokens)
        if at_us > table.now_us:
            self.again_us = min(at_us, self.again_us or at_us)
            return
        pace = pace_of(batch)
        pace.online_for_s = definition.finish_within_s
        store_pace(table, batch, pace)
        # A recall makes the provider lane check which of its jobs it has to cancel.
        table.effects.recalls = True
        table.warn("to finish in time, a batch sends its remaining rows directly", batch=encode(batch.id, "batch"))


def _is_late(batch: Batch, definition: BatchDefinition) -> bool:
    """Return whether a batch has switched to direct calls. Another value of `finish_within_s` undoes that."""
    return definition.finish_within_s is not None and pace_of(batch).online_for_s == definition.finish_within_s


def _reserved(jobs: Iterable[Job]) -> Spend | None:
    unsettled = [job for job in jobs if job.settled < job.rows]
    if not unsettled:
        return None
    tokens = sum(job.reserved_tokens + job.margin_tokens for job in unsettled)
    return Spend(tokens=tokens, nanocost=sum(job.reserved_nanocost for job in unsettled))

"""Reading runs, their definitions, their step rows and their tasks from the ledger."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

import msgspec

from wsaios.definitions.workflow.plan import WorkflowPlan, plan_of
from wsaios.kernel.errors import InvalidInput, UnknownRun
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, DefinitionOf, ResultsOf, RunsById, StepsOf, StepsOfRuns
from wsaios.kernel.tasks.task import Outcome, Task
from wsaios.kernel.workflows.run import WHOLE, Run, StepRow
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.shared_query import SharedQuery

PAGE: Final = 5000
_MAX_SHARED_ROWS: Final = 100
"""A caller that needs more rows gets its own queries, so that it delays no others."""
_RUNS_PER_QUERY: Final = 250
_KEPT_PLANS_BYTES: Final = 2 << 20
_SMALL_BYTES: Final = 16 << 10
"""A definition up to this size is decoded on the event loop."""


class _RowsById[V]:
    """Reads a few rows in a query that callers share, and many in pages."""

    def __init__(self, read: Callable[[list[int]], Awaitable[dict[int, V]]]) -> None:
        self._read = read
        self.shared: SharedQuery[int, V] = SharedQuery(read)

    async def load(self, ids: list[int]) -> dict[int, V]:
        """Return those of these rows that exist."""
        if len(ids) <= _MAX_SHARED_ROWS:
            answers = await asyncio.gather(*map(self.shared.of, ids))
            return {row_id: row for row_id, row in zip(ids, answers, strict=True) if row is not None}
        rows: dict[int, V] = {}
        for cursor in range(0, len(ids), PAGE):
            rows |= await self._read(ids[cursor : cursor + PAGE])
        return rows


class StoredRuns:
    """Reads what the ledger has of runs. Callers share queries, so only the answers of `rows` may be changed."""

    def __init__(self, reads: AsyncReads) -> None:
        self._reads = reads
        self._runs = _RowsById(self._read_runs)
        self._tasks = _RowsById(self._read_tasks)
        self._results = _RowsById(self._read_results)
        self._small_runs: SharedQuery[int, list[StepRow]] = SharedQuery(self._read_small_runs, _RUNS_PER_QUERY)
        self._large_runs: SharedQuery[int, list[StepRow]] = SharedQuery(self._read_large_runs, max_keys=1)
        self._plans: dict[str, WorkflowPlan] = {}
        self._plans_bytes = 0

    async def plan(self, version: str) -> WorkflowPlan:
        """Load the plan of a stored definition version.

        Raises:
            InvalidInput: the version does not exist or cannot be read.
        """
        definitions = (await self._reads.shared(DefinitionOf(version))).definitions
        if not definitions:
            raise InvalidInput("version", f"this ledger has no definition of version {version}")
        content = definitions[0].content
        try:
            return plan_of(content) if len(content) <= _SMALL_BYTES else await asyncio.to_thread(plan_of, content)
        except (msgspec.MsgspecError, LookupError, ValueError) as error:
            reason = f"the definition of version {version} cannot be read: {type(error).__name__}: {error}"
            raise InvalidInput("version", reason) from error

    async def plan_of_run(self, run: Run) -> WorkflowPlan:
        """Return a run's plan, usually from memory: a version never changes, and is stored as long as its runs."""
        plan = self._plans.get(run.version) or await self.plan(run.version)
        if run.version not in self._plans and len(plan.content) <= _KEPT_PLANS_BYTES:
            if self._plans_bytes + len(plan.content) > _KEPT_PLANS_BYTES:
                self._plans.clear()
                self._plans_bytes = 0
            self._plans[run.version] = plan
            self._plans_bytes += len(plan.content)
        return plan

    async def run(self, run_id: int) -> Run:
        """Load a run, or raise `UnknownRun`."""
        run = await self._runs.shared.of(run_id)
        if run is None:
            raise UnknownRun(encode(run_id, "run"))
        return run

    async def runs(self, ids: list[int]) -> dict[int, Run]:
        """Load those of these runs that exist."""
        return await self._runs.load(ids)

    async def _read_runs(self, run_ids: list[int]) -> dict[int, Run]:
        return {run.id: run for run in (await self._reads.asked(RunsById(tuple(run_ids)))).runs}

    async def rows(self, run_id: int) -> AsyncIterator[StepRow]:
        """Yield the step rows of a run, by step number and item."""
        cursor = (-1, WHOLE)
        while True:
            page = (await self._reads.asked(StepsOf(run_id, *cursor, PAGE))).steps
            for row in page:
                yield row
            if len(page) < PAGE:
                return
            cursor = (page[-1].number, page[-1].item)

    async def rows_for_view(self, run_id: int) -> list[StepRow]:
        """Return the step rows of a run that may have many watchers. Large runs are read one at a time."""
        return await self._small_runs.of(run_id) or await self._large_runs.of(run_id) or []

    async def rows_of_steps(self, run_id: int, numbers: set[int]) -> list[StepRow]:
        """Return the rows of some steps of a run, without waiting for the watchers of large runs."""
        if rows := await self._small_runs.of(run_id):
            return [row for row in rows if row.number in numbers]
        return [row async for row in self.rows(run_id) if row.number in numbers]

    async def _read_small_runs(self, run_ids: list[int]) -> dict[int, list[StepRow]]:
        by_run: dict[int, list[StepRow]] = {}
        for row in (await self._reads.asked(StepsOfRuns(tuple(run_ids), _MAX_SHARED_ROWS))).steps:
            by_run.setdefault(row.run, []).append(row)
        return by_run

    async def _read_large_runs(self, run_ids: list[int]) -> dict[int, list[StepRow]]:
        return {run_id: [row async for row in self.rows(run_id)] for run_id in run_ids}

    async def tasks(self, ids: list[int]) -> dict[int, Task | Outcome]:
        """Load these tasks, finished or not."""
        return await self._tasks.load(ids)

    async def _read_tasks(self, ids: list[int]) -> dict[int, Task | Outcome]:
        answer = await self._reads.asked(ById(tuple(ids)))
        tasks: list[Task | Outcome] = [*answer.tasks, *answer.outcomes]
        return {task.id: task for task in tasks}

    async def results(self, ids: list[int]) -> dict[int, bytes]:
        """Load the results of those of these tasks that have succeeded."""
        return await self._results.load(ids)

    async def _read_results(self, ids: list[int]) -> dict[int, bytes]:
        return {result.id: result.data for result in (await self._reads.asked(ResultsOf(tuple(ids)))).results}

"""Reading runs, their definitions, their step rows and their tasks from the ledger."""

import asyncio
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from wsaios.definitions.workflow.plan import WorkflowPlan, plan_of
from wsaios.kernel.errors import InvalidInput, UnknownRun
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, DefinitionOf, RunsById, StepsOf
from wsaios.kernel.run import WHOLE, Run, StepRow
from wsaios.kernel.task import Outcome, Task
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.shared_query import SharedQuery

PAGE: Final = 5000
_SMALL_BYTES: Final = 16 << 10
"""A definition up to this size is decoded on the event loop."""


class StoredRuns:
    """Reads what the ledger has of runs, in pages."""

    def __init__(self, reads: AsyncReads) -> None:
        self._reads = reads
        self._runs: SharedQuery[int, Run] = SharedQuery(self._read_runs)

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

    async def run(self, run_id: int) -> Run:
        """Load a run, or raise `UnknownRun`."""
        run = await self._runs.of(run_id)
        if run is None:
            raise UnknownRun(encode(run_id, "run"))
        return run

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

    async def tasks(self, ids: list[int]) -> dict[int, Task | Outcome]:
        """Load these tasks, finished or not."""
        tasks: dict[int, Task | Outcome] = {}
        for cursor in range(0, len(ids), PAGE):
            answer = await self._reads.asked(ById(tuple(ids[cursor : cursor + PAGE])))
            tasks.update((task.id, task) for task in answer.tasks)
            tasks.update((outcome.id, outcome) for outcome in answer.outcomes)
        return tasks

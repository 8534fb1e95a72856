"""Concurrent callers share the queries for their tasks, runs and definitions."""

import asyncio

from wsaios import Scheduler
from wsaios.scheduler.service.storage.async_reads import AsyncReads

CALLERS = 60
FLOW = {
    "name": "flow",
    "input": {"n": {"type": "integer"}},
    "steps": [{"id": "gate", "wait_for": {"event": "go"}}],
    "output": "${input.n}",
}


async def test_there_are_far_fewer_queries_than_callers(postgres, monkeypatch):
    queries = []
    run_query = AsyncReads.query

    def counted(reads, name, *arguments):
        queries.append(name)
        return run_query(reads, name, *arguments)

    async def together(calls):
        queries.clear()
        answers = await asyncio.gather(*calls)
        assert 0 < len(queries) < CALLERS / 3, queries
        return answers

    monkeypatch.setattr(AsyncReads, "query", counted)
    numbers = list(range(CALLERS))
    async with Scheduler(postgres.fresh()) as scheduler:
        tasks = await asyncio.gather(*(scheduler.submit("later", priority=n) for n in numbers))
        assert [status.priority for status in await together(task.status() for task in tasks)] == numbers
        await scheduler.publish(FLOW)
        runs = await together(scheduler.run_workflow("flow", input={"n": n}, max_cost=n + 1) for n in numbers)
        assert [status.max_cost - 1 for status in await together(run.status() for run in runs)] == numbers
        await asyncio.gather(*(run.signal("go") for run in runs))
        assert await together(run.result() for run in runs) == numbers

"""The same work through a scheduler. Each function returns the number of tokens or rows that it has produced."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final

from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.local_models.work import Prompt
from wsaios import Scheduler

CALLERS: Final = 32
Row = dict[str, Any]


def rows_of(prompts: Sequence[Prompt]) -> list[Row]:
    """Return the arguments of a language model's tasks."""
    return [{"prompt": prompt.text, "params": {"max_tokens": prompt.max_tokens}} for prompt in prompts]


async def run_batch(scheduler: Scheduler, model: str, rows: list[Row]) -> int:
    """Run a batch until all its results are stored, and return the number of its rows."""
    view = await (await scheduler.submit_many(f"model/{model}", rows, max_attempts=1)).wait()
    if view.ended.get("succeeded") != len(rows):
        raise BenchmarkFailed(f"The rows of {model} have ended as {view.ended}.")
    return len(rows)


async def generate(scheduler: Scheduler, model: str, prompts: Sequence[Prompt]) -> int:
    """Run a batch of prompts, and return the tokens of its answers."""
    before = await _output_tokens(scheduler)
    await run_batch(scheduler, model, rows_of(prompts))
    return await _output_tokens(scheduler) - before


async def send_requests(scheduler: Scheduler, model: str, rows: list[Row]) -> int:
    """Let `CALLERS` callers submit the rows, each waiting for one answer at a time. Return the number of rows."""
    unsent = iter(rows)

    async def call() -> None:
        for row in unsent:
            await (await scheduler.submit(f"model/{model}", row, max_attempts=1)).result()

    await asyncio.gather(*(call() for _ in range(CALLERS)))
    return len(rows)


async def _output_tokens(scheduler: Scheduler) -> int:
    return sum(row.output_tokens for row in await scheduler.usage())

"""Measure how much a SQLite ledger grows by one run of a Pydantic AI agent."""

import asyncio
from pathlib import Path
from typing import Final

from pydantic_ai import Agent, UsageLimits

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from wsaios import Context, ModelInput, ModelOutput, Scheduler
from wsaios.sdk.pydantic_ai import Durability, ScheduledModel, durable

_PAGE: Final = "the tea was great " * 57


def measure(job: Job) -> Values:
    """Run agents of `short` and `long` turns, each with a tool result of 1 KiB. An agent of no turns is the zero."""
    sizes = [asyncio.run(_size_bytes(job, turns)) for turns in (0, job.number("short"), job.number("long"))]
    return {"short_kib": [(sizes[1] - sizes[0]) / 1024], "long_kib": [(sizes[2] - sizes[0]) / 1024]}


class _Reader:
    """A model that calls the tool as often as its prompt says."""

    def generate(self, inputs: list[ModelInput]) -> list[ModelOutput]:
        return [self._answer(each) for each in inputs]

    def _answer(self, given: ModelInput) -> ModelOutput:
        done = len(given.messages) // 2
        if done == int(given.messages[0]["content"]):
            return ModelOutput(str(done))
        call = {"id": f"call_{done}", "type": "function", "function": {"name": "read", "arguments": "{}"}}
        return ModelOutput("", tool_calls=[call])


async def _size_bytes(job: Job, turns: int) -> int:
    agent = Agent(ScheduledModel("reader"), name="reader", capabilities=[Durability()])
    agent.tool_plain(name="read")(lambda: _PAGE)

    async def read(context: Context) -> str:
        with durable(context):
            return (await agent.run(str(turns), usage_limits=UsageLimits(request_limit=None))).output

    async with Scheduler(job.ledger(f"turns-{turns}")) as scheduler:
        scheduler.add_model("reader", _Reader)
        scheduler.add_handler("read", read)
        if await (await scheduler.submit("read")).result() != str(turns):
            raise AssertionError(f"the agent did not take {turns} turns")
    return _files_bytes(Path(job.folder), f"turns-{turns}.db*")


def _files_bytes(folder: Path, pattern: str) -> int:
    return sum(each.stat().st_size for each in folder.glob(pattern))

"""An application with durable steps and conversations. As a program, it runs them on request.

Usage: ``embedded`` or ``worker``, with ``WSAIOS_LEDGER``, ``OPENAI_BASE_URL`` and ``OPENAI_API_KEY`` set.
"""

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from openai import AsyncOpenAI
from openai.types.chat import ChatCompletion

from benchmarks.peers.conversation import MODEL, Messages, converse
from benchmarks.peers.protocol import time_cases
from wsaios import AsyncClient, Context, Scheduler
from wsaios.clients import async_http_client, durable

_TIMEOUT_S: Final = 120.0
"""Without a timeout, a client would not wait for the worker to start."""

scheduler = Scheduler()
scheduler.add_model(MODEL)
_openai = AsyncOpenAI(http_client=async_http_client())


async def _one() -> int:
    return 1


async def _ask(messages: Messages) -> ChatCompletion:
    return await _openai.chat.completions.create(model=MODEL, messages=messages)


@scheduler.handler("steps")
async def _steps(context: Context, count: int) -> int:
    return sum([await context.step(f"step {number}", _one) for number in range(count)])


@scheduler.handler("requests")
async def _requests(context: Context, count: int) -> int:
    with durable(context):
        return await converse(_ask, count)


@asynccontextmanager
async def _worker() -> AsyncIterator[AsyncClient]:
    """Run ``wsaios work`` on this application, and yield a client of its ledger."""
    app = "benchmarks.workloads.steps_and_requests:scheduler"
    process = await asyncio.create_subprocess_exec(sys.executable, "-m", "wsaios", "work", "--app", app)
    try:
        async with AsyncClient() as client:
            yield client
    finally:
        process.terminate()
        await process.wait()


async def _main(setup: str) -> None:
    async with _worker() if setup == "worker" else scheduler as submitter:

        async def run(handler: str, count: int) -> None:
            task = await submitter.submit(handler, {"count": count})
            if await task.result(_TIMEOUT_S) != count:
                raise AssertionError(f"a task has left out some of its {handler}")

        async def steps(count: int) -> None:
            await run("steps", count)

        async def requests(count: int) -> None:
            await run("requests", count)

        await time_cases(steps, requests)


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1]))

"""Run the agent of `row_agent` on each row, in a DBOS queue on SQLite. Usage: INPUT OUTPUT AT_ONCE."""

import asyncio
import sys
from typing import Any, Final

from dbos import DBOS
from openai import AsyncOpenAI
from openai.types.chat import ChatCompletion

from benchmarks.peers import row_agent

_POLL_S: Final = 0.1
"""With the default of a second, the queue would start only AT_ONCE rows per second."""

client = AsyncOpenAI()


@DBOS.step()
async def ask(messages: list[Any]) -> ChatCompletion:
    """Send one request."""
    return await row_agent.ask(client, messages)


@DBOS.step()
async def look_up(order: str) -> str:
    """Run the tool."""
    return await row_agent.look_up(order)


@DBOS.workflow()
async def handle(text: str) -> str:
    """Handle one row."""
    return await row_agent.handle(text, ask, look_up)


async def _main(source: str, target: str, at_once: str) -> None:
    DBOS(config={"name": "bench", "system_database_url": "sqlite:///dbos.db", "log_level": "ERROR"})
    DBOS.launch()
    queue = await DBOS.register_queue_async("rows", worker_concurrency=int(at_once), polling_interval_sec=_POLL_S)
    handles = [await queue.enqueue_async(handle, text) for text in row_agent.read_texts(source)]
    row_agent.write_results(target, [await row.get_result(polling_interval_sec=_POLL_S) for row in handles])


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))
    DBOS.destroy()

"""The functions that `benchmarks.batches.row_functions` passes to ``batch run --handler``."""

from functools import partial

from openai import AsyncOpenAI

from benchmarks.peers import row_agent
from wsaios import Context
from wsaios.clients import async_http_client, durable, step

_send = partial(row_agent.ask, AsyncOpenAI(http_client=async_http_client()))
_look_up = step(row_agent.look_up)


async def agent(context: Context, text: str) -> str:
    """Run the agent, with each request and each call of its tool stored."""
    with durable(context):
        return await row_agent.handle(text, _send, _look_up)


async def five_calls(context: Context, text: str) -> None:
    """Call the model five times, one call after another."""
    for number in range(5):
        await context.call(f"part-{number}", "model/agent", {"prompt": f"{text}, part {number}"})

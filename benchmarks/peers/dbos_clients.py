"""Hold conversations on request, with the `openai` client inside a DBOS step. Usage: URL MODEL_URL."""

import asyncio
import sys

from dbos import DBOS
from openai import AsyncOpenAI, OpenAI
from openai.types.chat import ChatCompletion

from benchmarks.peers.conversation import MODEL, Messages, converse, sync_converse
from benchmarks.peers.dbos_steps import launch, run_in_threads
from benchmarks.peers.protocol import time_cases

client = AsyncOpenAI(base_url=sys.argv[2], api_key="unused")
sync_client = OpenAI(base_url=sys.argv[2], api_key="unused")


@DBOS.step()
async def ask(messages: Messages) -> ChatCompletion:
    """Send one request."""
    return await client.chat.completions.create(model=MODEL, messages=messages)


@DBOS.workflow()
async def chat(turns: int) -> int:
    """Hold one conversation."""
    return await converse(ask, turns)


async def conversations(count: int, turns: int) -> None:
    """Hold conversations at once."""
    if await asyncio.gather(*(chat(turns) for _ in range(count))) != [turns] * count:
        raise AssertionError("a conversation lacks answers")


@DBOS.step()
def sync_ask(messages: Messages) -> ChatCompletion:
    """Send one request."""
    return sync_client.chat.completions.create(model=MODEL, messages=messages)


@DBOS.workflow()
def sync_chat(turns: int) -> int:
    """Do the same as `chat`, without an event loop."""
    return sync_converse(sync_ask, turns)


def sync_conversations(count: int, turns: int) -> None:
    """Hold conversations at once, each in a thread."""
    run_in_threads(sync_chat, count, turns)


async def _main(url: str) -> None:
    launch(url)
    await time_cases(conversations, sync_conversations)


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1]))
    DBOS.destroy()

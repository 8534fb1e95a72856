"""The agent that handles each row in `benchmarks.batches.row_functions`. It runs in the peers' environment too.

As a program, it runs the agent in a bare asyncio loop, which stores nothing. Usage: INPUT OUTPUT AT_ONCE.
"""

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final

from openai import AsyncOpenAI
from openai.types.chat import ChatCompletion

_TOOL: Final[Any] = {
    "type": "function",
    "function": {"name": "look_up", "parameters": {"type": "object", "properties": {"order": {"type": "string"}}}},
}


async def ask(client: AsyncOpenAI, messages: list[Any]) -> ChatCompletion:
    """Send one request to the mock model that calls a tool."""
    return await client.chat.completions.create(model="agent", messages=messages, tools=[_TOOL])


async def look_up(order: str) -> str:
    """Return the state of an order."""
    return f"{order} has been shipped"


async def handle(
    text: str, send: Callable[[list[Any]], Awaitable[ChatCompletion]], tool: Callable[..., Awaitable[str]]
) -> str:
    """Call the tools that the model asks for, until it answers."""
    messages: list[Any] = [{"role": "user", "content": text}]
    while True:
        message = (await send(messages)).choices[0].message.model_dump(exclude_none=True)
        if "tool_calls" not in message:
            return str(message["content"])
        messages.append(message)
        for call in message["tool_calls"]:
            result = await tool(**json.loads(call["function"]["arguments"]))
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})


def read_texts(path: str) -> list[str]:
    """Return the text of each row."""
    with Path(path).open(encoding="utf-8") as lines:
        return [json.loads(line)["text"] for line in lines]


def write_results(path: str, results: Iterable[str]) -> None:
    """Write the results as ``batch run`` does."""
    Path(path).write_text("".join(json.dumps({"result": result}) + "\n" for result in results), encoding="utf-8")


async def _main(source: str, target: str, at_once: str) -> None:
    send = partial(ask, AsyncOpenAI())
    texts = read_texts(source)
    results = [""] * len(texts)
    rows = enumerate(texts)

    async def work() -> None:
        for number, text in rows:
            results[number] = await handle(text, send, look_up)

    await asyncio.gather(*(work() for _ in range(int(at_once))))
    write_results(target, results)


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))

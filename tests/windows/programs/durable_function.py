"""Run a durable function with two calls of a model. Running this again continues it."""

import asyncio
import json

from wsaios import Context, Scheduler

scheduler = Scheduler("work.db")
scheduler.add_model("writer", model="gpt-6-luna")


@scheduler.handler()
async def write(context: Context) -> list[str]:
    return [await context.call(step, "model/writer", {"prompt": step}) for step in ("draft", "review")]


async def main() -> None:
    async with scheduler:
        task = await scheduler.submit("write", {}, idempotency_key="only")
        print(json.dumps(await task.result()))


asyncio.run(main())

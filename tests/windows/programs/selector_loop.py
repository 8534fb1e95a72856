"""On a notebook's kind of event loop, with a coarse clock: run commands, serve a client, and wait for Ctrl-C."""

import asyncio
import json
import sys
import time
from datetime import UTC
from pathlib import Path

from wsaios import AsyncClient, Scheduler
from wsaios.system import processes

CLOCK_STEP_NS = 15_625_000
UPPER = "import sys; sys.stdout.buffer.write(sys.stdin.buffer.read().upper())"
ENDLESS = "import os, time; open('new', 'w').write(str(os.getpid())); os.rename('new', 'pid'); time.sleep(600)"

exact_ns = time.time_ns
time.time_ns = lambda: exact_ns() // CLOCK_STEP_NS * CLOCK_STEP_NS
scheduler = Scheduler("work.db", lanes={"default": 1})
order = []


@scheduler.handler()
async def note(number: int) -> None:
    order.append(number)


@scheduler.cron("0 3 * * *", tz="Asia/Kathmandu")
async def daily() -> None:
    pass


async def start_command(name: str, code: str):
    step = {"id": "only", "command": [sys.executable, "-c", code], "stdin": "你好 a"}
    return await scheduler.run_workflow({"name": name, "steps": [step], "output": "${steps.only.result.stdout}"})


async def cancel_a_command() -> None:
    run = await start_command("endless", ENDLESS)
    while not Path("pid").exists():  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    await run.cancel()
    while processes.started(int(Path("pid").read_bytes())):  # noqa: ASYNC110
        await asyncio.sleep(0.05)


async def main() -> None:
    async with scheduler, AsyncClient("work.db") as client:
        serving = asyncio.create_task(scheduler.run())
        for task in await asyncio.gather(*(client.submit("note", {"number": number}) for number in range(50))):
            await task.result()
        output = await (await start_command("upper", UPPER)).result()
        await cancel_a_command()
        due = (await scheduler.triggers.get("daily")).next_at.astimezone(UTC)
        print("found:", json.dumps({"order": order, "output": output, "due": f"{due:%H:%M}"}))
        await serving


asyncio.set_event_loop_policy(asyncio.WindowsSelectorEventLoopPolicy())
asyncio.run(main())

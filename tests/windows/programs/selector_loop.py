"""On a notebook's kind of event loop, with a coarse clock: run commands, serve a client, and wait for Ctrl-C."""

import asyncio
import json
import socket
import sys
import time
from datetime import UTC
from pathlib import Path
from unittest.mock import Mock, patch

from wsaios import AsyncClient, Scheduler
from wsaios.engines.program import run_program
from wsaios.kernel.reports.views import moment
from wsaios.system import files, processes, sockets

CLOCK_STEP_NS = 15_625_000
UPPER = "import sys; sys.stdout.buffer.write(sys.stdin.buffer.read().upper())"
ENDLESS = "import os, time; open('new', 'w').write(str(os.getpid())); os.rename('new', 'pid'); time.sleep(600)"

exact_ns = time.time_ns
time.time_ns = lambda: exact_ns() // CLOCK_STEP_NS * CLOCK_STEP_NS
scheduler = Scheduler("work.db", lanes={"default": 1})
order = []
Path("tool.bat").touch()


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


async def show_what_differs_from_posix() -> None:
    try:
        print("batch file:", await run_program(["./tool.bat", "a&b"]))
    except ValueError as error:
        print("batch file:", error)
    print("years:", moment(-(10**15)).year, moment(2 * 10**17).year)
    with sockets.listen_tcp("127.0.0.1", 0, 1) as port:
        exclusive, shared = (
            port.getsockopt(socket.SOL_SOCKET, each) for each in (socket.SO_EXCLUSIVEADDRUSE, socket.SO_REUSEADDR)
        )
    print("exclusive port:", bool(exclusive and not shared))
    ledger, other = files.file_id(Path("work.db")), files.file_id(Path("work.db.lock"))
    with patch("os.stat", return_value=Mock(st_dev=1 << 63, st_ino=1 << 127)):  # as another Python may report them
        print("same file id:", files.file_id(Path("work.db")) == ledger != other)


async def main() -> None:
    async with scheduler, AsyncClient("work.db") as client:
        serving = asyncio.create_task(scheduler.run())
        for task in await asyncio.gather(*(client.submit("note", {"number": number}) for number in range(50))):
            await task.result()
        output = await (await start_command("upper", UPPER)).result()
        await cancel_a_command()
        await show_what_differs_from_posix()
        due = (await scheduler.triggers.get("daily")).next_at.astimezone(UTC)
        print("found:", json.dumps({"order": order, "output": output, "due": f"{due:%H:%M}"}))
        await serving


asyncio.run(main(), loop_factory=asyncio.SelectorEventLoop)

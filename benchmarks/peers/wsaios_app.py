"""Benchmark client and worker for WSAIOS, in separate processes. Both run in the project's own environment."""

import asyncio
import sys
from collections.abc import Sequence
from importlib.metadata import version
from typing import Any

import uvloop

from benchmarks.peers.protocol import CONFIG, describe, drive, drive_async
from wsaios import AsyncClient, Client, Scheduler

URL: str = CONFIG["url"]
WAIT_S = 120.0


async def noop(i: int) -> int:
    """Return the argument."""
    return i


def work() -> None:
    """Run a scheduler until SIGTERM."""
    scheduler = Scheduler(URL)
    scheduler.add_handler("noop", noop)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(scheduler.run())


def _one(client: Client, description: dict[str, object]) -> None:
    """Submit from one caller, which waits for each acknowledgement before the next submit."""

    def submit(n: int) -> list[Any]:
        return [client.submit("noop", {"i": i}) for i in range(n)]

    def collect(tasks: Sequence[Any]) -> int:
        return sum(task.result(timeout_s=WAIT_S) == i for i, task in enumerate(tasks))

    drive(submit, collect, description)


def _many(client: Client, description: dict[str, object]) -> None:
    """Submit all tasks in one call."""

    def submit(n: int) -> list[Any]:
        return [client.submit_many("noop", ({"i": i} for i in range(n)))]

    def collect(batches: Sequence[Any]) -> int:
        view = client.wait(batches[0].id, timeout_s=WAIT_S)
        return int(view.ended.get("succeeded", 0))

    drive(submit, collect, description)


async def _callers(description: dict[str, object]) -> None:
    """Submit from the configured number of concurrent callers, one task per call."""
    async with AsyncClient(URL) as client:

        async def submit(n: int) -> list[Any]:
            numbers = iter(range(n))
            tasks: list[Any] = [None] * n

            async def caller() -> None:
                for i in numbers:
                    tasks[i] = await client.submit("noop", {"i": i})

            await asyncio.gather(*(caller() for _ in range(CONFIG["callers"])))
            return tasks

        async def collect(tasks: list[Any]) -> int:
            numbers = iter(range(len(tasks)))
            correct = 0

            async def caller() -> None:
                nonlocal correct
                for i in numbers:
                    value = await tasks[i].result(timeout_s=WAIT_S)
                    correct += value == i

            await asyncio.gather(*(caller() for _ in range(CONFIG["callers"])))
            return correct

        await drive_async(submit, collect, description)


def main() -> None:
    """Run the benchmark and report the timings."""
    where = "SQLite, WAL, synchronous=FULL" if URL.startswith("sqlite") else "PostgreSQL, synchronous_commit on"
    description = describe("wsaios", version("wsaios"), where, survives=True)
    if CONFIG["how"] == "callers":
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(_callers(description))
        return
    with Client(URL) as client:
        (_one if CONFIG["how"] == "one" else _many)(client, description)


if __name__ == "__main__" and sys.argv[1:] == ["work"]:
    work()

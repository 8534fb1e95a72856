"""A scheduler as a process of its own, until it is told to stop, or worse.

Usage: ``python -m tests.acceptance.chaos.worker URL FOLDER``. The file ``executions`` in the folder has a line for each
execution that began; the long call ends when there is a file ``release``.
"""

import asyncio
import itertools
import os
import sys
from pathlib import Path

from tests.acceptance.chaos.client import LONG, now_us
from tests.acceptance.crash.lines import Lines
from wsaios import Scheduler
from wsaios.bootstrap.settings import Settings


def main(url: str, folder: Path) -> None:
    scheduler = Scheduler(url, settings=Settings(grace_s=2.0))
    number = itertools.count(1)
    executions = Lines(folder / "executions")

    @scheduler.handler("work")
    async def work(n: int) -> list[object]:
        executions.append({"n": n, "pid": os.getpid(), "at_us": now_us()})
        await asyncio.sleep(0.005)
        while n == LONG and not (folder / "release").exists():  # noqa: ASYNC110  # another process says it
            await asyncio.sleep(0.05)
        # No other execution returns the same: a client can check that the result it saw is the stored one.
        return [n, f"{os.getpid()}.{next(number)}"]

    asyncio.run(scheduler.run())


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))

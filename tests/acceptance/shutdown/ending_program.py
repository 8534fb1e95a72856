"""A program with one task that waits for a file ``release``; its arguments are a folder, a ledger, a way, a grace time.

The way ``run`` serves until it is told to stop. The way ``block`` leaves its block as soon as the task has begun, gets
SIGTERM while it waits for that, and releases it afterwards.
"""

import asyncio
import signal
import sys
from pathlib import Path

from wsaios import Scheduler

LOOK_S = 0.005


async def main(folder: Path, ledger: str, way: str, grace_s: float) -> None:
    """Go the way."""
    scheduler, begun = Scheduler(ledger, grace_s=grace_s), asyncio.Event()

    @scheduler.handler("wait")
    async def wait(call: str) -> None:
        begun.set()
        while not (folder / "release").exists():  # noqa: ASYNC110  # no event to await
            await asyncio.sleep(LOOK_S)

    if way == "run":
        await scheduler.run()
    else:
        async with scheduler:
            await scheduler.submit("wait", {"call": "only"})
            await begun.wait()
            loop = asyncio.get_running_loop()
            loop.call_soon(signal.raise_signal, signal.SIGTERM)
            loop.call_later(0.1, (folder / "release").touch)
    print("stopped", flush=True)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2], sys.argv[3], float(sys.argv[4])))

"""Two schedulers in one process; the only task of the second one sends a signal, and goes on for a moment.

Its arguments are a folder, the name of the signal, and how each of them serves: by ``run`` or in a ``block``. The
second one may also be in a block of a ``handler`` of the first one, or of a ``task`` that the first one's block began,
or have nothing but its ``start``. The first one may have ``left`` its block by then.
"""

import asyncio
import signal
import sys
from collections.abc import Awaitable, Callable

from wsaios import Scheduler


async def serve(scheduler: Scheduler, way: str, begin: Callable[[], Awaitable[object]]) -> None:
    """Serve in that way, and `begin` once it has started."""
    if way == "run":
        running = asyncio.create_task(scheduler.run())
        await asyncio.sleep(0)
        await scheduler.start()
        await begin()
        await running
    elif way == "start":
        await scheduler.start()
        await begin()
    elif way in {"block", "left"}:
        async with scheduler:
            await begin()
            await asyncio.sleep(0 if way == "left" else 600)


async def main(folder: str, name: str, first_way: str, second_way: str) -> None:
    """Serve until the signal has stopped both."""
    first, second = Scheduler("sqlite:///:memory:"), Scheduler(f"sqlite:///{folder}/work.db")
    ready, behind = asyncio.Event(), set()

    @second.handler("send", delivery="at_most_once")
    async def send(call: str) -> None:
        signal.raise_signal(signal.Signals[name])
        await asyncio.sleep(0.3)

    @first.handler("nested")
    async def nested() -> None:
        async with second:
            await (await second.submit("send", {"call": "only"})).result()
            await (await second.submit("send", {"call": "in the time of grace"})).result()

    async def begin_first() -> None:
        if first_way != "left":
            ready.set()
        if second_way == "handler":
            await first.submit("nested")
        elif second_way == "task":
            behind.add(asyncio.create_task(serve(second, "block", begin_second)))

    async def begin_second() -> None:
        await ready.wait()
        await second.submit("send", {"call": "only"})

    await asyncio.gather(serve(first, first_way, begin_first), serve(second, second_way, begin_second))
    if first_way == "left":
        ready.set()
        await asyncio.gather(*behind)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

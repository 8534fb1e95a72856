"""Two schedulers in one process; the only task of the second one sends a signal, and goes on for a moment.

Its arguments are a folder, the name of the signal, and how each of them serves: by ``run`` or in a ``block``. The
second one may also be in a block of a ``handler`` of the first one, or of a ``task`` that the first one's block began.
"""

import asyncio
import signal
import sys

from wsaios import Scheduler


async def main(folder: str, name: str, first_way: str, second_way: str) -> None:
    """Serve until the signal has stopped both."""
    first, second = Scheduler("sqlite:///:memory:"), Scheduler(f"sqlite:///{folder}/work.db")
    behind = set()

    @second.handler("send", delivery="at_most_once")
    async def send(call: str) -> None:
        signal.raise_signal(signal.Signals[name])
        await asyncio.sleep(0.3)

    @first.handler("nested")
    async def nested() -> None:
        async with second:
            await (await second.submit("send", {"call": "only"})).result()
            await (await second.submit("send", {"call": "in the time of grace"})).result()

    async def begin(scheduler: Scheduler) -> None:
        if scheduler is second:
            await first.start()
            await second.submit("send", {"call": "only"})
        elif second_way == "handler":
            await first.submit("nested")
        elif second_way == "task":
            behind.add(asyncio.create_task(serve(second, "block")))

    async def serve(scheduler: Scheduler, way: str) -> None:
        if way == "run":
            running = asyncio.create_task(scheduler.run())
            await asyncio.sleep(0)
            await scheduler.start()
            await begin(scheduler)
            await running
        elif way == "block":
            async with scheduler:
                await begin(scheduler)
                await asyncio.Event().wait()

    await asyncio.gather(serve(first, first_way), serve(second, second_way))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))

"""Run many workers of the lane ``remote`` in one process.

Usage: ``python -m benchmarks.workloads.simulated_workers URL COUNT SLOTS``.

Each is the real `Worker` with its own engine. They share one Redis connection instead of running Celery, so the
scheduler does all that it would do for real workers.
"""

import asyncio
import base64
import sys
from typing import Final

import msgspec
import redis.asyncio

from benchmarks.workloads.remote_handlers import wait
from wsaios.config.sections.lanes import RemoteLane
from wsaios.engines.celery.broker import queue_of
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.remote.messages import Load, Offer, Registration
from wsaios.engines.remote.transport import Deliver
from wsaios.engines.remote.worker import Worker
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec

LANE: Final = "remote"
HANDLER: Final = "wait"
_POLL_S: Final = 0.02
_TAKE_ALL: Final = """
local found = {}
for index, queue in ipairs(KEYS) do
  for _, message in ipairs(redis.call('RPOP', queue, 1000) or {}) do table.insert(found, {index, message}) end
end
return found
"""


class SharedTransport:
    """The `WorkerTransport` of all the workers."""

    def __init__(self) -> None:
        self._receivers: dict[str, Deliver] = {}
        self._outgoing: list[bytes] = []

    async def open(self, worker: str, deliver: Deliver) -> None:
        """Start to deliver a worker's messages."""
        self._receivers[queue_of(LANE, worker)] = deliver

    def send(self, message: bytes) -> None:
        """Queue a message for the next exchange."""
        self._outgoing.append(message)

    async def close(self) -> None:
        """Do nothing; the connection ends with the process."""

    async def exchange(self, url: str) -> None:
        """Send all queued messages and take all commands, in one round trip at a time."""
        client = redis.asyncio.from_url(url)
        while True:
            queues, outgoing, self._outgoing = list(self._receivers), self._outgoing, []
            pipeline = client.pipeline(transaction=False)
            for message in outgoing:
                pipeline.xadd(f"wsaios.{LANE}.reports", {b"m": message}, maxlen=100_000)
            for index, message in (await pipeline.eval(_TAKE_ALL, len(queues), *queues).execute())[-1]:
                arguments, *_ = msgspec.msgpack.decode(base64.b64decode(msgspec.json.decode(message)["body"]))
                self._receivers[queues[index - 1]](arguments[0])
            await asyncio.sleep(_POLL_S)


async def _idle() -> Load:
    return Load()


async def run(url: str, count: int, slots: int) -> None:
    """Start the workers evenly over one heartbeat interval, and serve until the process is killed."""
    config, transport, handlers = RemoteLane(engine="celery", broker=url), SharedTransport(), Handlers()
    handlers.add(HANDLER, wait)
    offer = Registration(slots, {HANDLER: Offer(HandlerSpec(HANDLER, LANE))})
    async with asyncio.TaskGroup() as group:
        group.create_task(transport.exchange(url))
        for number in range(count):
            engine = LocalEngine(handlers, {"async": LaneSpec("async", slots, "async")})
            worker = Worker(
                f"w{number}",
                LANE,
                config,
                transport,
                engine,
                lanes={HANDLER: "async"},
                registration=lambda: offer,
                measure=_idle,
            )
            group.create_task(worker.run())
            await asyncio.sleep(config.heartbeat_s / count)


if __name__ == "__main__":
    asyncio.run(run(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))

"""The Ray driver of one lane: a child process of the scheduler, which exits when its standard input closes.

Ray allows one connection for each process, takes over signals and exit hooks, and ends the process when the cluster's
head is gone. None of that may happen to the scheduler.
"""

import asyncio
import os
import socket
import sys

import msgspec
import ray

from wsaios.engines.ray.cluster import connect
from wsaios.engines.ray.pipe import Lost, Pipe, Problem, Relay, Resize, Setup, ToDriver
from wsaios.engines.ray.pool import ActorPool


async def _serve(pipe: Pipe[ToDriver]) -> None:
    setup = await pipe.receive()
    if not isinstance(setup, Setup):
        return
    # This blocks the loop, as nothing else can happen yet. A local instance must not be started by a thread that ends.
    connect(setup.ray, upload=True)
    async with asyncio.TaskGroup() as group:
        pool = ActorPool(setup, pipe.send, group)
        group.create_task(pool.start())
        while (message := await pipe.receive()) is not None:
            if isinstance(message, Relay):
                pool.send(message.worker, message.messages)
            elif isinstance(message, Resize):
                pool.resize(message.size)
            elif isinstance(message, Lost):
                pool.give_up(message.worker)
        await pool.close()


async def _main() -> None:
    connection = socket.socket(fileno=os.dup(sys.stdin.fileno()))
    # Ray's processes inherit the standard input, and would keep the connection open.
    os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
    reader, writer = await asyncio.open_connection(sock=connection)
    pipe: Pipe[ToDriver] = Pipe(reader, writer, msgspec.msgpack.Decoder(ToDriver))
    try:
        await _serve(pipe)
    except* Exception as errors:  # noqa: BLE001  # the scheduler logs it, and starts another driver
        pipe.send(Problem("cannot use Ray; retrying", str(errors.exceptions[0]) or repr(errors.exceptions[0])))
    finally:
        ray.shutdown()
        writer.close()


if __name__ == "__main__":
    asyncio.run(_main())

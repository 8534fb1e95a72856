"""A program whose function in a thread starts processes and ends them by a signal.

Its arguments are a folder, whether it serves by ``run`` or in a ``block``, and the signals. It prints how each process
ended, and says ``stopped`` at its end.
"""

import asyncio
import multiprocessing
import os
import signal
import sys
import time
from pathlib import Path

from wsaios import Scheduler

LIMIT_S = 30.0
NAP_S = 5.0


def report_and_sleep(descriptor: int) -> None:
    os.write(descriptor, b"1")
    deadline_s = time.monotonic() + NAP_S
    while time.monotonic() < deadline_s:
        time.sleep(0.01)
        # A process that a thread has forked overlooks a signal that interrupts no system call.
        # This call blocks nothing, and runs the handlers of pending signals.
        signal.pthread_sigmask(signal.SIG_BLOCK, ())


def end(number: int) -> int | None:
    """The exit status of a process that got this signal."""
    reading, writing = os.pipe()
    process = multiprocessing.get_context("fork").Process(target=report_and_sleep, args=(writing,))
    process.start()
    os.close(writing)
    assert process.pid is not None
    if number == signal.SIGINT:
        # Python discards a KeyboardInterrupt that is raised in a fork hook or a finalizer, so let the process start.
        os.read(reading, 1)
    os.kill(process.pid, number)
    process.join()
    os.close(reading)
    return process.exitcode


async def ask(scheduler: Scheduler, names: list[str]) -> None:
    """Have processes end, one after the other."""
    for name in names:
        task = await scheduler.submit("end", {"number": signal.Signals[name]})
        print(await task.result(timeout_s=LIMIT_S), flush=True)


async def main(folder: Path, way: str, names: list[str]) -> None:
    """Serve until a signal, or until all is done."""
    scheduler = Scheduler(f"sqlite:///{folder}/work.db")
    scheduler.add_handler("end", end, lane="thread", max_attempts=1)
    if way == "block":
        async with scheduler:
            await ask(scheduler, names)
    else:
        await scheduler.start()
        serving = asyncio.create_task(scheduler.run())
        await ask(scheduler, names)
        os.kill(os.getpid(), signal.SIGTERM)
        await serving
    print("stopped", flush=True)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]))

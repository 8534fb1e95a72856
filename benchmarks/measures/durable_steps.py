"""Measure the steps per second of durable functions, and of DBOS workflows on the same PostgreSQL server."""

import asyncio
import subprocess
import time
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.figures import Values
from benchmarks.harness.machine import ROOT
from benchmarks.harness.processes import Job
from benchmarks.harness.servers import Servers
from wsaios import Context, Scheduler

_WARM_UP: Final = (4, 10)
_STEPS_EACH: Final = 5


def measure(job: Job) -> Values:
    """Time one function of `steps` steps, and `functions` functions of five steps at once. Both use asyncio's loop."""
    install_peers()
    cases = [_WARM_UP, (1, job.number("steps")), (job.number("functions"), _STEPS_EACH)]
    with Servers() as servers:
        _, one, many = asyncio.run(_rates(servers.postgres().url, cases))
        with servers.database("bench_steps") as store:
            command = [PEERS / "bin" / "python", "-m", "benchmarks.peers.dbos_steps", store.url]
            command += [f"{functions}:{steps}" for functions, steps in cases]
            printed = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout
    dbos_one, dbos_many = map(float, printed.split()[-2:])
    return {"one_per_s": [one], "many_per_s": [many], "dbos_one_per_s": [dbos_one], "dbos_many_per_s": [dbos_many]}


async def _echo(number: int) -> int:
    return number


async def _count(steps: int, context: Context) -> int:
    return sum([await context.step("echo", _echo, 1) for _ in range(steps)])


async def _rates(ledger: str, cases: list[tuple[int, int]]) -> list[float]:
    rates = []
    async with Scheduler(ledger, lanes={"default": max(functions for functions, _ in cases)}) as scheduler:
        scheduler.add_handler("count", _count)

        async def call(steps: int) -> object:
            return await (await scheduler.submit("count", {"steps": steps})).result()

        for functions, steps in cases:
            begun = time.perf_counter()
            if await asyncio.gather(*(call(steps) for _ in range(functions))) != [steps] * functions:
                raise AssertionError("a function returned a wrong result")
            rates.append(functions * steps / (time.perf_counter() - begun))
    return rates

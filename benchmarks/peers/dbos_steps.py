"""Run DBOS workflows with steps on request, as `benchmarks.workloads.database_work` runs durable functions.

Usage: URL.
"""

import asyncio
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from dbos import DBOS

from benchmarks.peers.protocol import time_cases

# DBOS has 20 connections by default.
_threads = ThreadPoolExecutor(20)


@DBOS.step()
async def echo(number: int) -> int:
    """Return the argument."""
    return number


@DBOS.workflow()
async def count(steps: int) -> int:
    """Add up the results of steps that run one after another."""
    return sum([await echo(1) for _ in range(steps)])


@DBOS.step()
def sync_echo(number: int) -> int:
    """Return the argument."""
    return number


@DBOS.workflow()
def sync_count(steps: int) -> int:
    """Do the same as `count`, without an event loop."""
    return sum(sync_echo(1) for _ in range(steps))


async def functions(workflows: int, steps: int) -> None:
    """Run asynchronous workflows at once."""
    if await asyncio.gather(*(count(steps) for _ in range(workflows))) != [steps] * workflows:
        raise AssertionError("a workflow returned a wrong result")


def sync_functions(workflows: int, steps: int) -> None:
    """Run synchronous workflows."""
    run_in_threads(sync_count, workflows, steps)


def run_in_threads(workflow: Callable[[int], int], count: int, number: int) -> None:
    """Call a workflow `count` times with a number that it must return. A single call stays in this thread."""
    apply = map if count == 1 else _threads.map
    if list(apply(workflow, [number] * count)) != [number] * count:
        raise AssertionError("a workflow returned a wrong result")


def launch(url: str) -> None:
    """Start DBOS on a database."""
    url = url.replace("postgresql://", "postgresql+psycopg://")
    # By default SQLAlchemy pings the connection before each transaction.
    engine = {"pool_pre_ping": False}
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "db_engine_kwargs": engine})
    DBOS.launch()


async def _main(url: str) -> None:
    launch(url)
    await time_cases(functions, sync_functions)


if __name__ == "__main__":
    asyncio.run(_main(sys.argv[1]))
    DBOS.destroy()

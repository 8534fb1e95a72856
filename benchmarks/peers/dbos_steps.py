"""Time async DBOS workflows with steps. Usage: URL FUNCTIONS:STEPS ...; prints the steps per second of each case."""

import asyncio
import sys
import time

from dbos import DBOS


@DBOS.step()
async def echo(number: int) -> int:
    """Return the argument."""
    return number


@DBOS.workflow()
async def count(steps: int) -> int:
    """Add up the results of steps that run one after another."""
    return sum([await echo(1) for _ in range(steps)])


async def _per_s(functions: int, steps: int) -> float:
    begun = time.perf_counter()
    if await asyncio.gather(*(count(steps) for _ in range(functions))) != [steps] * functions:
        raise AssertionError("a workflow returned a wrong result")
    return functions * steps / (time.perf_counter() - begun)


async def _main(url: str, *cases: str) -> None:
    url = url.replace("postgresql://", "postgresql+psycopg://")
    # By default SQLAlchemy pings the connection before each transaction.
    engine = {"pool_pre_ping": False}
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "db_engine_kwargs": engine})
    DBOS.launch()
    print(*[await _per_s(*map(int, case.split(":"))) for case in cases], flush=True)


if __name__ == "__main__":
    asyncio.run(_main(*sys.argv[1:]))
    DBOS.destroy()

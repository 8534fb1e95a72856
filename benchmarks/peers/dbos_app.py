"""Benchmark client for DBOS on PostgreSQL: workflows without steps, run in the calling process."""

from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version

from dbos import DBOS

from benchmarks.peers.postgres_durability import durability
from benchmarks.peers.protocol import CONFIG, describe, drive


def _noop(i: int) -> int:
    return i


noop = DBOS.workflow()(_noop)


def run(n: int) -> list[int]:
    """Call `n` workflows from the configured number of threads and return their results."""
    with ThreadPoolExecutor(CONFIG["callers"]) as threads:
        return list(threads.map(noop, range(n)))


def collect(results: list[int]) -> int:
    """Count the correct results."""
    return sum(value == i for i, value in enumerate(results))


def main() -> None:
    """Run the benchmark and report the timings."""
    settings, survives = durability(CONFIG["url"])
    url = CONFIG["url"].replace("postgresql://", "postgresql+psycopg://")
    # By default SQLAlchemy pings the connection before each transaction.
    engine = {"pool_pre_ping": False}
    DBOS(config={"name": "bench", "system_database_url": url, "log_level": "ERROR", "db_engine_kwargs": engine})
    DBOS.launch()
    drive(run, collect, describe("dbos", version("dbos"), settings, survives=survives))
    DBOS.destroy()

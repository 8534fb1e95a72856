"""Benchmark client and app for Celery, with Redis as broker and result backend."""

from importlib.metadata import version
from typing import Any

from celery import Celery
from celery.result import ResultSet

from benchmarks.peers.protocol import CONFIG, describe, drive
from benchmarks.peers.redis_durability import durability

app = Celery("bench", broker=CONFIG["url"], backend=CONFIG["url"])
app.conf.worker_prefetch_multiplier = CONFIG.get("prefetch", 4)
app.conf.broker_connection_retry_on_startup = True


def _noop(i: int) -> int:
    return i


noop = app.task(name="noop")(_noop)


def submit(n: int) -> list[Any]:
    """Submit the tasks one at a time. A group would also send one message per task."""
    return [noop.delay(i) for i in range(n)]


def collect(results: list[Any]) -> int:
    """Wait for all results with the backend's bulk call, and count the correct ones."""
    return sum(value == i for i, value in enumerate(ResultSet(results).join_native()))


def main() -> None:
    """Run the benchmark and report the timings."""
    settings, survives = durability(CONFIG["url"])
    drive(submit, collect, describe("celery", version("celery"), settings, survives=survives))

"""Benchmark client and actor for Dramatiq, with Redis as broker and result backend."""

from importlib.metadata import version
from typing import Any

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

from benchmarks.peers.protocol import CONFIG, describe, drive
from benchmarks.peers.redis_durability import durability

TIMEOUT_MS = 120_000
broker = RedisBroker(url=CONFIG["url"])
broker.add_middleware(Results(backend=RedisBackend(url=CONFIG["url"])))
dramatiq.set_broker(broker)


def _noop(i: int) -> int:
    return i


noop = dramatiq.actor(actor_name="noop", store_results=True)(_noop)


def submit(n: int) -> list[Any]:
    """Submit the tasks one at a time, as a group would."""
    return [noop.send(i) for i in range(n)]


def collect(messages: list[Any]) -> int:
    """Wait for the results in order and count the correct ones."""
    return sum(message.get_result(block=True, timeout=TIMEOUT_MS) == i for i, message in enumerate(messages))


def main() -> None:
    """Run the benchmark and report the timings."""
    settings, survives = durability(CONFIG["url"])
    drive(submit, collect, describe("dramatiq", version("dramatiq"), settings, survives=survives))

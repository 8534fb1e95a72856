"""Benchmark client and app for Huey, on SQLite or Redis depending on the URL."""

from importlib.metadata import version
from typing import Any

from huey import RedisHuey, SqliteHuey

from benchmarks.peers import redis_durability
from benchmarks.peers.protocol import CONFIG, describe, drive

# The maximum polling interval for a result. Huey's default starts at 50 ms and backs off to one second.
POLL_S = 0.01
ON_REDIS = CONFIG["url"].startswith("redis://")
huey = RedisHuey("bench", url=CONFIG["url"]) if ON_REDIS else SqliteHuey("bench", filename=CONFIG["url"])


def _noop(i: int) -> int:
    return i


noop = huey.task(name="noop")(_noop)


def submit(n: int) -> list[Any]:
    """Submit the tasks one at a time; Huey has no bulk call."""
    return [noop(i) for i in range(n)]


def collect(handles: list[Any]) -> int:
    """Wait for the results in order and count the correct ones. Without `preserve`, Huey deletes a result on read."""
    return sum(handle.get(blocking=True, preserve=True, max_delay=POLL_S) == i for i, handle in enumerate(handles))


def durability() -> tuple[str, bool]:
    """Return the store's settings and whether acknowledged work survives a power cut."""
    if ON_REDIS:
        return redis_durability.durability(CONFIG["url"])
    connection = huey.storage.conn
    journal = connection.execute("pragma journal_mode").fetchone()[0]
    synchronous = connection.execute("pragma synchronous").fetchone()[0]
    words = ("OFF", "NORMAL", "FULL", "EXTRA")
    # In WAL mode, FULL syncs at every commit and NORMAL does not.
    survives = synchronous >= (2 if journal == "wal" else 1)
    return f"SQLite, journal_mode={journal}, synchronous={words[synchronous]}", survives


def main() -> None:
    """Run the benchmark and report the timings."""
    settings, survives = durability()
    drive(submit, collect, describe("huey", version("huey"), settings, survives=survives))

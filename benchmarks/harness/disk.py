"""Measure the fdatasync latency of a directory's disk."""

import os
import time
from pathlib import Path

from benchmarks.harness.figures import MS, Disk, percentile

_PAGE = 4096
_PAGES = 256
ROUNDS = 150


def sync_times_ms(folder: Path, rounds: int = ROUNDS) -> list[float]:
    """Time overwriting and syncing 4 KiB of an existing file, as a write-ahead log does, `rounds` times."""
    path = folder / "fdatasync.probe"
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        os.pwrite(descriptor, bytes(_PAGE * _PAGES), 0)
        os.fsync(descriptor)
        times = []
        for index in range(rounds):
            begun = time.perf_counter()
            os.pwrite(descriptor, os.urandom(_PAGE), index % _PAGES * _PAGE)
            os.fdatasync(descriptor)
            times.append((time.perf_counter() - begun) * MS)
        return times
    finally:
        os.close(descriptor)
        path.unlink()


def disk(times_ms: list[float]) -> Disk:
    """Return the median and 99th percentile of the sync times."""
    return Disk(percentile(times_ms, 50), percentile(times_ms, 99))

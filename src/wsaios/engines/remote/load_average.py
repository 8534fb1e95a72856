"""Estimate the use of this machine without psutil, which only the extras for brokers install."""

import os
import sys
from contextlib import suppress
from pathlib import Path

from wsaios.engines.remote.messages import Load


def estimated_load() -> Load:
    """Return the load average per processor, and the share of memory in use. What the system does not tell is 0."""
    cpu = 0.0
    memory = 0.0
    if sys.platform != "win32":
        with suppress(OSError):
            cpu = min(1.0, os.getloadavg()[0] / (os.cpu_count() or 1))
    with suppress(OSError, KeyError):
        lines = map(str.split, Path("/proc/meminfo").read_text("ascii").splitlines())
        sizes = {name: int(size) for name, size, *_ in lines}
        memory = 1 - sizes["MemAvailable:"] / sizes["MemTotal:"]
    return Load(cpu, memory)

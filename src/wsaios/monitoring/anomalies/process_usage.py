"""Measure this process's use of CPU and memory, without psutil, which the core does not have."""

import resource
import sys
import time
from pathlib import Path
from typing import Final

from wsaios.monitoring.anomalies.resources import Usage

_MIB: Final = 1 << 20


class ProcessUsage:
    """Measures the scheduler's own process, without its worker processes."""

    def __init__(self) -> None:
        self._before = time.monotonic(), time.process_time()

    def measure(self) -> list[Usage]:
        """Return the share of one core that was used since the previous call, and the resident memory."""
        (then_s, used_s), self._before = self._before, (time.monotonic(), time.process_time())
        cpu = (self._before[1] - used_s) / max(self._before[0] - then_s, 1e-6)
        return [Usage("cpu", "scheduler", cpu), Usage("memory", "scheduler", _resident_bytes() / _MIB, "MiB")]


def _resident_bytes() -> int:
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * resource.getpagesize()
    except OSError:
        # Other systems give only the peak: macOS in bytes, the rest in KiB.
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)

"""Measure this process's use of CPU and memory, without psutil, which the core does not have."""

import time
from typing import Final

from wsaios.monitoring.anomalies.resources import Usage
from wsaios.system import processes

_MIB: Final = 1 << 20


class ProcessUsage:
    """Measures the scheduler's own process, without its worker processes."""

    def __init__(self) -> None:
        self._before = time.monotonic(), time.process_time()

    def measure(self) -> list[Usage]:
        """Return the share of one core that was used since the previous call, and the resident memory."""
        (then_s, used_s) = self._before
        self._before = (time.monotonic(), time.process_time())
        cpu = (self._before[1] - used_s) / max(self._before[0] - then_s, 1e-6)
        return [Usage("cpu", "scheduler", cpu), Usage("memory", "scheduler", processes.resident_bytes() / _MIB, "MiB")]

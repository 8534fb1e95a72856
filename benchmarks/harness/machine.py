"""Describe the hardware and software of a run, and measure the background load on the machine."""

import os
import platform
import resource
import subprocess
import sys
import time
from heapq import heapreplace
from pathlib import Path

import apsw
import msgspec

from benchmarks.harness.cpu_time import tree_cpu_s

ROOT = Path(__file__).resolve().parents[2]
_IDLE = (3, 4)
_GUEST = 8
_HEAP = 4_096


class Machine(msgspec.Struct, frozen=True):
    """The hardware and software of a run. `load` is the one-minute load average at its start."""

    system: str
    processor: str
    cores: int
    memory_gib: float
    python: str
    sqlite: str
    folder: str
    filesystem: str
    load: float
    commit: str
    changed: bool


def machine(folder: Path) -> Machine:
    """Describe this machine and the file system that holds the ledgers in `folder`."""
    return Machine(
        system=f"{platform.system()} {platform.release()}",
        processor=_line("/proc/cpuinfo", "model name") or platform.processor() or platform.machine(),
        cores=os.cpu_count() or 1,
        memory_gib=round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / (1 << 30), 1),
        python=f"{platform.python_implementation()} {platform.python_version()}",
        sqlite=apsw.sqlite_lib_version(),
        folder=str(folder),
        filesystem=_filesystem(folder),
        load=os.getloadavg()[0],
        commit=_git("rev-parse", "HEAD") or "unknown",
        changed=bool(_git("status", "--porcelain", "--", "src", "benchmarks")),
    )


class CpuMonitor:
    """Tracks CPU time since its creation, separating this process and its children from all other processes.

    Args:
        server_pid: A server that is part of what is measured, although this process has not started it, or 0.
    """

    def __init__(self, server_pid: int = 0) -> None:
        self._server_pid = server_pid
        self._wall = time.monotonic()
        self._busy = busy_s()
        self._own = self.used_s()

    def wall_s(self) -> float:
        """Return the elapsed time."""
        return time.monotonic() - self._wall

    def used_s(self) -> float:
        """Return the total CPU time of this process, its exited children and the server."""
        server_s = tree_cpu_s(self._server_pid) if self._server_pid else 0.0
        return own_cpu_s() + server_s

    def background_cores(self) -> float | None:
        """Return the mean number of cores that other processes used, including steal time, or None if unavailable."""
        now = busy_s()
        if now is None or self._busy is None:
            return None
        return round(max(0.0, now - self._busy - self.used_s() + self._own) / self.wall_s(), 2)


def calibration_ns(steps: int = 100_000) -> float:
    """Return the CPU time per iteration of a fixed Python loop (create a tuple, store it, update a heap)."""
    table: dict[int, tuple[int, int]] = {}
    heap = [(number, number) for number in range(_HEAP)]
    begun = time.process_time_ns()
    for number in range(steps):
        row = table[number % _HEAP] = (number + number % 7, number)
        heapreplace(heap, row)
    return (time.process_time_ns() - begun) / steps


def own_cpu_s() -> float:
    """Return the CPU time of this process and its exited children."""
    kinds = (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)
    used = [resource.getrusage(kind) for kind in kinds]
    return sum(each.ru_utime + each.ru_stime for each in used)


def memory_bytes(what: str, pid: int | str = "self") -> int:
    """Return a process's current (``"VmRSS"``) or peak (``"VmHWM"``) memory, or 0 if unavailable."""
    line = _line(f"/proc/{pid}/status", what)
    return int(line.split()[0]) * 1024 if line else 0


def busy_s() -> float | None:
    """Return the total busy time of all CPUs since boot, or None if unavailable."""
    try:
        fields = Path("/proc/stat").read_text(encoding="ascii").split("\n", 1)[0].split()[1:]
    except OSError:
        return None
    ticks = sum(int(field) for index, field in enumerate(fields[:_GUEST]) if index not in _IDLE)
    return ticks / os.sysconf("SC_CLK_TCK")


def _line(file: str, name: str) -> str:
    try:
        lines = Path(file).read_text(encoding="utf-8").splitlines()
    except OSError:
        return ""
    return next((line.partition(":")[2].strip() for line in lines if line.startswith(name)), "")


def _filesystem(folder: Path) -> str:
    """Return the type of the file system that holds `folder`."""
    try:
        mounts = [line.split()[1:3] for line in Path("/proc/mounts").read_text(encoding="utf-8").splitlines()]
    except OSError:
        return sys.platform
    found = [(len(point), kind) for point, kind in mounts if folder.resolve().is_relative_to(point)]
    return max(found)[1] if found else "unknown"


def _git(*words: str) -> str:
    try:
        done = subprocess.run(["git", *words], cwd=ROOT, capture_output=True, text=True, check=False)  # noqa: S607  # use the git on PATH
    except OSError:
        return ""
    return done.stdout.strip() if done.returncode == 0 else ""

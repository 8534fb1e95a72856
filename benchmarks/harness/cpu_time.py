"""Measure the CPU time of a process tree."""

import ctypes
import os
import resource
import time
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Final

_TICKS: Final = os.sysconf("SC_CLK_TCK")
# Fields after the name in /proc/PID/stat: the parent id, and the CPU times of the exited children.
_PARENT: Final = 1
_CHILDREN_TIMES: Final = slice(13, 15)
_LIBC: Final = ctypes.CDLL(None)


def tree_cpu_s(*roots: int) -> float:
    """Return the total CPU time of the given processes and their descendants, including exited ones."""
    used = _all()
    return sum(used[pid][1] for pid in _tree(used, roots))


def descendants_cpu_s() -> float:
    """Return the total CPU time of all that this process has started, without its own."""
    used = _all()
    exited = resource.getrusage(resource.RUSAGE_CHILDREN)
    return exited.ru_utime + exited.ru_stime + sum(used[pid][1] for pid in _tree(used, [os.getpid()])[1:])


def process_cpu_s(pid: int) -> float:
    """Return the CPU time of a process, without that of its running children."""
    return _all()[pid][1]


def tree(root: int) -> list[int]:
    """Return the ids of a process and all its descendants, each after its parent."""
    return _tree(_all(), [root])


def _all() -> dict[int, tuple[int, float]]:
    """Map every process id to its parent id and CPU time."""
    found: dict[int, tuple[int, float]] = {}
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            fields = (folder / "stat").read_text(encoding="utf-8", errors="replace").rpartition(")")[2].split()
            own_s = _own_cpu_s(int(folder.name))
        except OSError:
            continue
        used_s = own_s + sum(int(field) for field in fields[_CHILDREN_TIMES]) / _TICKS
        found[int(folder.name)] = int(fields[_PARENT]), used_s
    return found


def _own_cpu_s(pid: int) -> float:
    """Read a process's CPU clock, because /proc counts only in steps of 10 ms. Raise `OSError` if it has gone."""
    clock = ctypes.c_int()
    if error := _LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def _tree(every: dict[int, tuple[int, float]], roots: Iterable[int]) -> list[int]:
    below: dict[int, list[int]] = defaultdict(list)
    for pid, (parent, _) in every.items():
        below[parent].append(pid)
    waiting, found = list(roots), []
    while waiting:
        pid = waiting.pop()
        if pid in every:
            found.append(pid)
        waiting += below.get(pid, ())
    return found

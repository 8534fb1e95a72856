"""Measure the use of this machine's processors, memory and GPUs."""

import shutil
import subprocess
from statistics import fmean
from typing import Final

import psutil

_QUERY: Final = ("--query-gpu=utilization.gpu", "--format=csv,noheader,nounits")
_QUERY_S: Final = 1.0


def cpu_and_memory() -> tuple[float, float]:
    """Return the share of processor time used since this thread's previous call, and the share of memory in use."""
    return psutil.cpu_percent() / 100, psutil.virtual_memory().percent / 100


def gpu() -> float | None:
    """Return the mean use of the GPUs according to ``nvidia-smi``, or None if it does not say. This blocks."""
    program = shutil.which("nvidia-smi")
    if program is None:
        return None
    try:
        done = subprocess.run([program, *_QUERY], capture_output=True, check=True, timeout=_QUERY_S)  # noqa: S603
        return fmean(map(float, done.stdout.split())) / 100
    except OSError, ValueError, subprocess.SubprocessError:
        return None

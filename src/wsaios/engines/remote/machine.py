"""Measure the use of this machine's processors and memory."""

import psutil


def cpu_and_memory() -> tuple[float, float]:
    """Return the share of processor time used since this thread's previous call, and the share of memory in use."""
    return psutil.cpu_percent() / 100, psutil.virtual_memory().percent / 100

"""The memory of this machine."""

import os
import sys
from typing import Final

from wsaios.system import cgroups

_ASSUMED_BYTES: Final = 8 << 30


def usable_memory_mib() -> int:
    """Return the physical memory, or the lower limit of a control group. On Windows, 8 GiB are assumed."""
    size_bytes = _ASSUMED_BYTES
    if sys.platform != "win32":
        size_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for limit in cgroups.limits("", "memory.max") + cgroups.limits("memory", "memory.limit_in_bytes"):
        size_bytes = min([size_bytes, *limit])
    return size_bytes >> 20

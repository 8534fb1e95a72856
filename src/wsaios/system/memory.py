"""The memory of this machine."""

import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

_ASSUMED_BYTES: Final = 8 << 30
_CONTAINER_LIMITS: Final = ("/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes")


def usable_memory_mib() -> int:
    """Return the physical memory, or a container's lower limit. On Windows, 8 GiB are assumed."""
    size_bytes = _ASSUMED_BYTES
    if sys.platform != "win32":
        size_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for name in _CONTAINER_LIMITS:
        with suppress(OSError, ValueError):  # there is no such file, or it says "max"
            size_bytes = min(size_bytes, int(Path(name).read_bytes()))
    return size_bytes >> 20

"""Make a file's content durable, with the best call that the system offers."""

import fcntl
import os
from contextlib import suppress


def sync_data(descriptor: int) -> None:
    """Wait until the file's data would survive a power failure."""
    # On macOS, fsync leaves the data in the drive's cache. Not every file system supports the alternative.
    if full_sync := getattr(fcntl, "F_FULLFSYNC", 0):
        with suppress(OSError):
            fcntl.fcntl(descriptor, full_sync)
            return
    getattr(os, "fdatasync", os.fsync)(descriptor)

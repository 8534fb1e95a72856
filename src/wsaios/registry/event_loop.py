"""Choose the implementation of the event loops that this package creates."""

import asyncio
import os
from collections.abc import Callable

from wsaios.system import sockets


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """Return uvloop's loop factory if it is installed and safe to use, otherwise that of the operating system.

    uvloop is unsafe when a standard stream is closed: one of its own file descriptors would get that number, and it
    aborts the process when it closes a descriptor below 3.
    """
    try:
        for stream in range(3):
            os.fstat(stream)
        import uvloop  # noqa: PLC0415  # optional, and slow to import
    except ImportError, OSError:
        return sockets.LOOP_FACTORY
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory

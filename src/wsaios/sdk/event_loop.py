"""Which event loop runs what this package starts by itself."""

import asyncio
import os
from collections.abc import Callable


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    """That of the faster loop, uvloop, where it is installed; None: asyncio's own.

    Without a standard stream its own descriptors would get the number of that, and it ends the process when it closes
    such a one.
    """
    try:
        for stream in range(3):
            os.fstat(stream)
        import uvloop  # noqa: PLC0415  # an extra, which takes long to import
    except (ImportError, OSError):
        return None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory

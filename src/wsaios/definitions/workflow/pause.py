"""Pause the garbage collector while a large definition is decoded into millions of objects."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

_LARGE: Final = 1 << 20


@contextmanager
def gc_paused(size_bytes: int) -> Iterator[None]:
    """Disable garbage collection inside the block if the input exceeds 1 MiB.

    Decoding creates no garbage, yet collection would take most of its time.
    """
    paused = size_bytes > _LARGE and gc.isenabled()
    if paused:
        gc.disable()
    try:
        yield
    finally:
        if paused:
            gc.enable()

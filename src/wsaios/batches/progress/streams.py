"""Write to a stream that may be closed, full or a broken pipe."""

import os
from collections.abc import Callable
from contextlib import suppress
from typing import TextIO


def try_write(action: Callable[[], None], stream: TextIO) -> bool:
    """Call `action`, which writes to `stream`. If that fails, discard the stream's further output and return False."""
    try:
        action()
    except OSError:
        discard_output(stream)
        return False
    return True


def discard_output(stream: TextIO) -> None:
    """Redirect a stream to the null device, so that flushing its buffers at exit causes no error."""
    with suppress(OSError):
        null = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null, stream.fileno())
        os.close(null)

"""The limits of a workflow's `command` steps, and the form of their results."""

from typing import Final

KEPT_BYTES: Final = 64 << 10
"""The end of each output stream that is kept. Escaped as JSON, both streams still fit in a task's result."""
FUNCTION_BYTES: Final = 1 << 20
"""The largest result whose `stdout` a function gets whole. Only a `stdin` gets more."""
WHOLE_STDOUT: Final = "stdout_is_whole"
"""The key that marks a `truncated` result whose `stdout` was kept whole for a later step."""
CLEAN_UP_S: Final = 5.0
"""The time between SIGTERM and SIGKILL."""
STOP_S: Final = CLEAN_UP_S + 2.0
"""How long it may take to stop a command and to read the rest of its output."""


def tail_of(output: bytes | bytearray) -> str:
    """Return the part of an output stream that expressions see."""
    return output[-KEPT_BYTES:].decode(errors="replace")

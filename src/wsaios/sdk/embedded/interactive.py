"""Tell whether code is being typed, and may therefore run again with changes."""

import sys


def is_interactive() -> bool:
    """Return whether this process is an interactive interpreter or the kernel of a notebook."""
    return hasattr(sys, "ps1") or bool(sys.flags.interactive)

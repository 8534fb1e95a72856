"""All that depends on the operating system. Each module has the same public names in `posix` and in `windows`."""

import sys

if sys.platform == "win32":
    from wsaios.system.windows import files, processes, shell, signals, sockets, trust
else:
    from wsaios.system.posix import files, processes, shell, signals, sockets, trust

__all__ = ["files", "processes", "shell", "signals", "sockets", "trust"]

"""Track the database files that this process must not use because they were open when it was forked.

SQLite tracks its file locks per process. A forked child inherits that record but not the locks, so other processes
could write to the file while the child assumes that they are locked out.
"""

from functools import cache
from pathlib import Path
from typing import Final
from weakref import WeakKeyDictionary

import apsw

from wsaios.system import processes

_CONNECTIONS: Final[WeakKeyDictionary[apsw.Connection, Path]] = WeakKeyDictionary()
_INHERITED: Final[set[Path]] = set()


def inherited(path: Path) -> bool:
    """Return whether this process was forked while the file was open."""
    return path in _INHERITED


def register(connection: apsw.Connection, path: Path) -> None:
    """Register a connection, so that processes forked before it is closed refuse to use its file."""
    _install_hook()
    _CONNECTIONS[connection] = path


@cache
def _install_hook() -> None:
    # Fork hooks cannot be unregistered, so register a single one, on first use.
    processes.after_fork(_forked)


def _forked() -> None:
    _INHERITED.update(_CONNECTIONS[connection] for connection in apsw.connections() if connection in _CONNECTIONS)

"""The limit on this process's open files."""

import resource
from contextlib import suppress
from typing import Final

_OPEN_FILES: Final = 65_536


def allow_many_connections() -> None:
    """Raise the limit on open files as far as permitted, since its usual default is only 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = _OPEN_FILES if hard == resource.RLIM_INFINITY else min(hard, _OPEN_FILES)
    if 0 <= soft < wanted:
        with suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))

"""The control groups that limit this process, as a container or systemd sets them."""

from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

_MOUNT: Final = Path("/sys/fs/cgroup")
_MEMBERSHIP: Final = Path("/proc/self/cgroup")


def limits(controller: str, *files: str) -> list[list[int]]:
    """Return the numbers in these files for each group of this process, and each group above it, that sets them.

    `controller` names a hierarchy of version 1 of cgroups, and is empty for that of version 2.
    """
    numbers = []
    for group in _groups(controller):
        folder = _MOUNT / controller / group
        with suppress(OSError, ValueError):  # there is no such file, or it says "max"
            numbers.append([int(word) for name in files for word in (folder / name).read_bytes().split()])
    return numbers


def _groups(controller: str) -> list[PurePosixPath]:
    """Return this process's group and those above it. In a container, only the root may be visible."""
    own = PurePosixPath()
    with suppress(OSError, ValueError):
        for line in _MEMBERSHIP.read_text(errors="replace").splitlines():
            _, controllers, path = line.split(":", 2)
            if controller in controllers.split(","):
                own = PurePosixPath(path.lstrip("/"))
    return [own, *own.parents]

"""The features that need POSIX, and their refusal on Windows."""

import sys
from typing import Final, NamedTuple

from wsaios.kernel.errors import InvalidInput


class Feature(NamedTuple):
    """A feature's name in messages, and what to do without it."""

    name: str
    instead: str


PROCESS_LANE: Final = Feature("the process lane", "use the thread lane, or run WSAIOS under WSL")
REMOTE_WORKER: Final = Feature("a worker of a remote lane", "run it on Linux or under WSL")
RELOAD_SIGNAL: Final = Feature("reloading at SIGHUP", "save the configuration file, which is read twice a second")
FRONT_END: Final = Feature("a front-end process", "leave the option out, or run WSAIOS under WSL")
UNAVAILABLE: Final[tuple[Feature, ...]] = (
    (PROCESS_LANE, REMOTE_WORKER, RELOAD_SIGNAL, FRONT_END) if sys.platform == "win32" else ()
)


def require(feature: Feature, field: str) -> None:
    """Raise `InvalidInput` about `field` if this system lacks the feature."""
    if feature in UNAVAILABLE:
        raise InvalidInput(field, f"{feature.name} is not available on Windows; {feature.instead}")

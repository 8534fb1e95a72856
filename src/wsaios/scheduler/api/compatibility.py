"""Version compatibility between a client and a scheduler."""

from wsaios.kernel.version import __version__
from wsaios.scheduler.api.messages import PROTOCOL


def is_compatible(protocol: int, version: str) -> bool:
    """Return whether the peer uses this protocol and the same release series (0.1.x works with 0.1.y)."""
    return protocol == PROTOCOL and _series(version) == _series(__version__)


def _series(version: str) -> list[str]:
    return version.split(".")[:2]

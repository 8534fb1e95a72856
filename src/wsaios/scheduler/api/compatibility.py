"""Version compatibility between a client and a scheduler.

A handshake carries `PROTOCOL` and `HANDSHAKE_VERSION`. Neither check depends on the package's version, so a change that
breaks older peers must raise `PROTOCOL`.
"""

from typing import Final

from wsaios.kernel.version import __version__
from wsaios.scheduler.api.messages import PROTOCOL

HANDSHAKE_VERSION: Final = f"0.1.0+{__version__}"
"""Releases 0.1.0 and 0.2.0 refuse a version that does not start with 0.1. The part after the + is for messages."""


def is_compatible(protocol: int, version: str) -> bool:
    """Return whether a peer that sent these values in its handshake speaks this protocol."""
    return protocol == PROTOCOL and version.startswith("0.1.")


def package_version(version: str) -> str:
    """Return the version of the package that sent `version` in its handshake."""
    return version.split("+", 1)[-1]

"""The ``[plugins]`` table: which plugins a scheduler loads."""

from typing import Annotated

import msgspec


class PluginsConfig(msgspec.Struct, frozen=True):
    """The enabled plugins.

    Attributes:
        manifests: Paths of YAML manifests, relative to the configuration file.
        installed: Names of entry points in the group ``wsaios.plugins``.
        queue_size: The events that may wait for each hook. Further ones are dropped.
        stop_s: How long a stopping scheduler waits for its hooks.
    """

    manifests: tuple[str, ...] = ()
    installed: tuple[str, ...] = ()
    queue_size: Annotated[int, msgspec.Meta(ge=1, le=1_000_000)] = 1000
    stop_s: Annotated[float, msgspec.Meta(ge=0, le=3600)] = 5.0

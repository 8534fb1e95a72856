"""The ``health`` key of ``[cluster]`` and of ``[models.NAME]``: how servers are checked."""

import re
from typing import Annotated, Final, Literal

import msgspec

from wsaios.config.convert import check_table, convert
from wsaios.kernel.errors import InvalidInput

_TCP_DEFAULTS: Final = {"interval_s": 3.0, "timeout_ms": 1000, "failures": 2}
_PATH: Final = re.compile(r"/[!-~]*")


class HealthConfig(msgspec.Struct, frozen=True):
    """An active health check.

    An HTTP check fails on status 500 or higher, except 501. If you set your own `path`, it fails on 400 or higher.

    If you reach a model's endpoint through a proxy, the check always uses HTTP.

    Attributes:
        check: The kind of check: an HTTP request, a TCP connection, or none.
        interval_s: The time between two checks. For TCP the default is 3.
        timeout_ms: The time limit of one check. For TCP the default is 1000.
        failures: A server is unhealthy after failing this many checks in a row, and healthy again after passing one.
            For TCP the default is 2.
        path: What an HTTP check requests instead of the default, from the root of the server.
    """

    check: Literal["http", "tcp", "none"] = "http"
    interval_s: Annotated[float, msgspec.Meta(ge=0.01, le=86_400)] = 5.0
    timeout_ms: Annotated[int, msgspec.Meta(ge=1, le=600_000)] = 2000
    failures: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 3
    path: str | None = None


def health_config(path: str, table: object) -> HealthConfig:
    """Validate a ``health`` table. Raises `InvalidInput` with the path of the offending key."""
    given = check_table(path, table)
    health = convert(path, {**_TCP_DEFAULTS, **given} if given.get("check") == "tcp" else given, HealthConfig)
    if health.path is not None and (health.check != "http" or not _PATH.fullmatch(health.path)):
        raise InvalidInput(f"{path}.path", 'needs check = "http", and must be a path such as /health')
    return health

"""The ``[cluster]`` table: the etcd cluster in which schedulers register."""

import re
from typing import Annotated, Final
from urllib.parse import urlsplit

import msgspec

from wsaios.config.convert import convert
from wsaios.config.sections.health import HealthConfig, health_config
from wsaios.kernel.errors import InvalidInput

_NAME: Final = re.compile(r"[A-Za-z0-9_.-]{1,100}")


class ClusterConfig(msgspec.Struct, frozen=True):
    """The schedulers of one ledger.

    etcd elects a successor from the healthy standbys, but never removes the current leader. If it loses its quorum,
    tasks and locks keep working, and so do clients that know a scheduler's address. Only registration,
    ``cluster status`` and discovery by new clients have to wait, and a takeover may be delayed by `lease_s`.

    The schedulers check each other's ``/readyz``, and clients try the healthy ones first. You can't log in to etcd with
    a client certificate. Once its authentication is on, etcd rejects client certificates that have a CommonName.

    Nodes read the configuration key ``/wsaios/NAME/config`` twice a second. If it's missing, they use the oldest key
    with the same prefix, such as ``config.bak``, and log a warning. While etcd is unreachable or the key is invalid,
    nodes keep their configuration. A scheduler that starts meanwhile uses the newest version in the ledger, and a new
    remote worker uses its own file. Each node validates a change separately and logs a rejection, but ``config apply``
    only reports the leader's. Remote workers only reload the models that they were started with.

    Attributes:
        etcd: The client URLs of etcd's members.
        name: Separates the schedulers of different ledgers in one etcd.
        lease_s: A scheduler that is silent for this long is no longer a member. etcd allows no less than 2.
        health: How schedulers check each other's service.
    """

    etcd: Annotated[tuple[str, ...], msgspec.Meta(min_length=1)]
    name: str = "default"
    lease_s: Annotated[int, msgspec.Meta(ge=2, le=3600)] = 5
    health: HealthConfig = HealthConfig()


def cluster_config(path: str, section: object) -> ClusterConfig:
    """Validate the ``cluster`` section. Raises `InvalidInput` with the path of the offending key."""
    config = convert(path, section, ClusterConfig, health=health_config)
    if not _NAME.fullmatch(config.name):
        raise InvalidInput(f"{path}.name", "must have 1 to 100 letters, digits, dots, hyphens or underscores")
    return msgspec.structs.replace(config, etcd=tuple(check_url(f"{path}.etcd", url) for url in config.etcd))


def check_url(field: str, url: str) -> str:
    """Return a server's URL without a trailing slash. The error does not quote it, since it may hold a password."""
    try:
        parts = urlsplit(url)
        usable = parts.scheme in ("http", "https") and bool((parts.hostname or "").encode("idna")) and parts.port != 0
    except ValueError:
        usable = False
    if not usable or not url.isprintable() or re.search(r"[@?#,\s]", url):
        raise InvalidInput(field, "a URL must have the form http://HOST:PORT or https://HOST:PORT")
    return url.rstrip("/")

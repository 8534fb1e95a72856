"""Digests with which a handler can tell whether a client's settings are a model's, without learning the model's.

Anyone who may submit a task can read them, and try to guess what they stand for. So no secret goes into one.
"""

from collections.abc import Iterable
from functools import lru_cache
from hashlib import blake2b
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from wsaios.config.sections.models import EndpointConfig

_DEFAULT_PORTS: Final = {"http": ":80", "https": ":443"}
_VERSION_PARAMETERS: Final = frozenset({"api-version", "api_version", "version", "v"})
"""Any other parameter of a query may be a key."""


def connection_digests(endpoints: Iterable[EndpointConfig]) -> tuple[str, ...]:
    """Return the digests of the endpoints' URLs, API versions and extra headers."""
    digests = set()
    for endpoint in endpoints:
        digests.add(url_digest(endpoint.base_url))
        query = parse_qsl(endpoint.base_url.partition("?")[2])
        digests.update(version_digest(name, value) for name, value in query if name in _VERSION_PARAMETERS)
        digests.update(header_digest(header, variable) for header, variable in (endpoint.headers_env or {}).items())
    return tuple(sorted(digests))


@lru_cache(maxsize=256)
def url_digest(base_url: str) -> str:
    """Return the digest of a base URL, without its user, its query, or the final ``/v1`` that Anthropic leaves out."""
    try:
        url = urlsplit(base_url)
    except ValueError:
        # A variable may hold anything, and the model's first call reports that.
        return ""
    host = url.netloc.rpartition("@")[2].lower().removesuffix(_DEFAULT_PORTS.get(url.scheme, ""))
    return _digest(url.scheme, host, url.path.rstrip("/").removesuffix("/v1"))


def version_digest(parameter: str, version: str) -> str:
    """Return the digest of a query parameter that selects the version of an API."""
    return _digest("?", parameter, version)


def header_digest(header: str, variable: str) -> str:
    """Return the digest of a header whose value comes from an environment variable."""
    return _digest(header.lower(), variable)


def _digest(*parts: object) -> str:
    return blake2b(ascii(parts).encode(), digest_size=8).hexdigest()

"""Parse the address of a broker, as the manuals of Celery and redis-py write it.

An address may hold a password, so no error repeats it or the value of an option.
"""

import math
import re
import ssl
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import SplitResult, parse_qsl, unquote, urlsplit

_SOCKET: Final = ("redis+socket", "socket", "unix")
REDIS: Final = ("redis", "rediss", "sentinel", *_SOCKET)
AMQP: Final = ("amqp", "amqps", "pyamqp")
FILE_OPTIONS: Final = ("ssl_ca_certs", "ssl_ca_path", "ssl_certfile", "ssl_keyfile")
_SENTINEL_PORT: Final = 26379


class Address(NamedTuple):
    """A parsed address.

    Attributes:
        options: For Redis, the arguments of redis-py's connections. For RabbitMQ, the options of the address.
        sentinels: The hosts and ports of the Sentinels that know the Redis primary, if any.
    """

    scheme: str
    options: dict[str, Any]
    tls: bool
    sentinels: tuple[tuple[str, int], ...] = ()


class _Option(NamedTuple):
    parse: Callable[[str], object]
    expected: str


def _choice(values: Mapping[str, object], expected: str) -> _Option:
    return _Option(lambda text: values[text.lower()], expected)


def _at_least(least: float, *, whole: bool = False) -> _Option:
    def parse(text: str) -> float:
        number = int(text) if whole else float(text)
        if number < least or not math.isfinite(number):
            raise ValueError
        return number

    return _Option(parse, f"a {'whole ' if whole else ''}number of at least {least}")


_TEXT: Final = _Option(str, "text")
_FLAG: Final = _choice(
    dict.fromkeys(("1", "t", "true", "y", "yes"), True) | dict.fromkeys(("0", "f", "false", "n", "no"), False),
    "true or false",
)
_VERIFICATION: Final = _choice(
    {name: mode for mode in ssl.VerifyMode for name in (mode.name.lower(), mode.name[len("CERT_") :].lower())},
    "required, optional or none, or CERT_REQUIRED, CERT_OPTIONAL or CERT_NONE",
)
_TLS_OPTIONS: Final = {
    "ssl": _FLAG,
    "ssl_cert_reqs": _VERIFICATION,
    **dict.fromkeys(("ssl_ca_certs", "ssl_certfile", "ssl_keyfile"), _TEXT),
}
_AMQP_OPTIONS: Final = {
    **_TLS_OPTIONS,
    "connect_timeout": _at_least(1),
    "heartbeat": _at_least(0),
    "login_method": _TEXT,
}
_REDIS_OPTIONS: Final = {
    **_TLS_OPTIONS,
    **dict.fromkeys(("ssl_ca_path", "ssl_ca_data", "ssl_ciphers", "ssl_password"), _TEXT),
    **dict.fromkeys(("username", "password", "client_name", "credential_provider"), _TEXT),
    **dict.fromkeys(("ssl_check_hostname", "socket_keepalive", "retry_on_timeout", "decode_responses"), _FLAG),
    **dict.fromkeys(("db", "virtual_host", "health_check_interval"), _at_least(0, whole=True)),
    # Reads block for a second, and a worker's consumer uses several connections at once.
    "socket_timeout": _at_least(2),
    "max_connections": _at_least(4, whole=True),
    "socket_connect_timeout": _at_least(0.1),
    "protocol": _choice({"2": 2}, "2"),
}
_SENTINEL_OPTIONS: Final = {
    **_REDIS_OPTIONS,
    **dict.fromkeys(("master_name", "sentinel_username", "sentinel_password"), _TEXT),
}


def parse_address(url: str, schemes: tuple[str, ...] = REDIS + AMQP) -> Address:
    """Parse an address. Raises `ValueError`, whose text continues a sentence about the address."""
    nodes = _split(url, schemes)
    first = nodes[0]
    if first.scheme in AMQP:
        known = _AMQP_OPTIONS
    elif first.scheme == "sentinel":
        known = _SENTINEL_OPTIONS
    else:
        known = _REDIS_OPTIONS
    options = {name: _parse_option(name, text, known) for node in nodes for name, text in parse_qsl(node.query)}
    tls = _uses_tls(first.scheme, options)
    if first.scheme in AMQP:
        return Address(first.scheme, options, tls)
    for node in nodes:
        login = {"username": node.username, "password": node.password}
        options |= {name: unquote(text) for name, text in login.items() if text}
    options.setdefault("db", options.pop("virtual_host", None) or _database(nodes))
    # It only says in which form another program wants its replies.
    options.pop("decode_responses", None)
    if first.scheme in _SOCKET:
        return Address(first.scheme, options | {"path": unquote(first.path)}, tls)
    if first.scheme != "sentinel":
        return Address(first.scheme, options | {"host": first.hostname, "port": first.port or 6379}, tls)
    if "master_name" not in options:
        raise ValueError("must name the primary, as in sentinel://HOST:26379;sentinel://HOST:26379/0?master_name=NAME")
    sentinels = tuple((node.hostname or "", node.port or _SENTINEL_PORT) for node in nodes)
    return Address(first.scheme, options, tls, sentinels)


def _split(url: str, schemes: tuple[str, ...]) -> list[SplitResult]:
    """Return the parts of each server's address. Only Sentinels can be several."""
    texts = url.rstrip(";").split(";") if url.startswith("sentinel://") else [url]
    try:
        nodes = [urlsplit(text) for text in texts]
        if {node.scheme for node in nodes} in [{scheme} for scheme in schemes] and all(
            map(_is_complete, nodes, texts, strict=True)
        ):
            return nodes
    except ValueError:
        pass
    other = " or amqp://USER:PASSWORD@127.0.0.1:5672/VHOST" if "amqp" in schemes else ""
    hint = "; percent-encode punctuation in the password" if "@" in url else ""
    several = "; only sentinel:// addresses can list several servers" if re.search(r";\w+://", url) else ""
    raise ValueError(f"must be an address such as redis://127.0.0.1:6379/0{other}{several or hint}")


def _is_complete(node: SplitResult, text: str) -> bool:
    # A part of such a password would be read as a host, and named in errors.
    if ";" in text or text.count("@") != node.netloc.count("@"):
        return False
    if node.scheme in _SOCKET:
        return not node.hostname and len(node.path) > 1
    return bool(node.hostname) and node.port != 0


def _parse_option(name: str, text: str, known: Mapping[str, _Option]) -> Any:
    if name not in known:
        raise ValueError(f"has the unsupported option {name!r:.40}; the options are {', '.join(sorted(known))}")
    try:
        return known[name].parse(text)
    except KeyError, ValueError, OverflowError:
        raise ValueError(f"has an invalid option: {name} must be {known[name].expected}") from None


def _uses_tls(scheme: str, options: dict[str, Any]) -> bool:
    """Return whether to connect with TLS, and remove the option ``ssl``."""
    secure = scheme in {"rediss", "amqps"}
    tls = bool(options.pop("ssl", secure))
    if secure and not tls:
        raise ValueError(f"has ssl=false, which contradicts {scheme}://")
    if tls and scheme in _SOCKET:
        raise ValueError("is that of a Unix socket, which has no TLS")
    if not tls and (name := next((name for name in options if name.startswith("ssl_")), None)):
        raise ValueError(f"has the option {name}, which needs TLS: use rediss:// or amqps://, or add ssl=true")
    return tls


def _database(nodes: list[SplitResult]) -> int:
    paths = [node.path.strip("/") for node in nodes if node.scheme not in _SOCKET]
    text = next(filter(None, paths), "0")
    if not text.isdecimal():
        raise ValueError("must have the number of a Redis database as its path, such as /0")
    return int(text)

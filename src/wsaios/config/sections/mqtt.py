"""The ``[mqtt]`` table: the broker from which `wsaios serve` takes work, and the identity of its messages."""

import re
from typing import Annotated, Final, Literal
from urllib.parse import urlsplit

import msgspec

from wsaios.config.convert import check_variable, convert
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import DEFAULT_TENANT, TENANT_NAME

_PORTS: Final = {"mqtt": 1883, "mqtts": 8883}
_PREFIX: Final = re.compile(r"[\w.:@-]{1,64}(/[\w.:@-]{1,64}){0,7}")


class MqttConfig(msgspec.Struct, frozen=True, kw_only=True):
    """One broker. Paths are relative to the configuration file.

    The service always verifies the broker's certificate. If the broker is down or rejects the login, the service logs
    the cause, stays up, and retries at least every 10 seconds.

    A retained message starts work only once, when it's published. Empty messages without a response topic are ignored,
    since that's how senders clear a retained message.

    Response topics must be shorter than 200 characters. They can't contain a wildcard, begin with ``$``, or be one of
    the topics that start work. The service keeps track of up to 10,000 senders that wait for results. If a result is
    too large for the broker, the reply has a ``ResultTooLarge`` error instead.

    Attributes:
        broker: Its address: ``mqtt://HOST:PORT``, or ``mqtts://HOST:PORT`` for TLS.
        prefix: The start of every topic.
        tenant: The tenant of every message. The broker decides who may send one.
        role: The role that every message has.
        client_id: Names the session in which the broker keeps messages. If omitted, it follows from the prefix.
        username_env: The environment variable with the user name for the broker.
        password_env: The environment variable with the password.
        ca_file: The authorities that may sign the broker's certificate, in place of the system's.
        cert_file: A client certificate.
        key_file: The certificate's key, unless `cert_file` contains it.
        in_flight: The most messages that are received and not yet acknowledged.
    """

    broker: str
    prefix: str = "wsaios"
    tenant: str = DEFAULT_TENANT
    role: Literal["submitter", "operator", "admin"] = "submitter"
    client_id: Annotated[str, msgspec.Meta(pattern=r"\A[!-~]{1,200}\Z")] | None = None
    username_env: str | None = None
    password_env: str | None = None
    ca_file: str | None = None
    cert_file: str | None = None
    key_file: str | None = None
    in_flight: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 100

    @property
    def secure(self) -> bool:
        """Whether the connection uses TLS."""
        return urlsplit(self.broker).scheme == "mqtts"

    @property
    def host_and_port(self) -> tuple[str, int]:
        """Where the broker listens."""
        parts = urlsplit(self.broker)
        return parts.hostname or "", parts.port or _PORTS[parts.scheme]


def mqtt_config(path: str, section: object) -> MqttConfig:
    """Validate the ``mqtt`` section. Raises `InvalidInput` with the path of the offending key."""
    config = convert(path, section, MqttConfig)
    if not _is_address(config.broker):
        reason = (
            "must have the form mqtt://HOST:PORT or mqtts://HOST:PORT; for a login use username_env and password_env"
        )
        raise InvalidInput(f"{path}.broker", reason)
    if not _PREFIX.fullmatch(config.prefix):
        raise InvalidInput(f"{path}.prefix", "must be a topic such as plant/wsaios, of letters, digits and _ . : @ -")
    if not re.fullmatch(TENANT_NAME, config.tenant):
        raise InvalidInput(f"{path}.tenant", "must be 1 to 64 letters, digits or the characters _ . @ -")
    for key in ("username_env", "password_env"):
        check_variable(f"{path}.{key}", getattr(config, key))
    for key in ("ca_file", "cert_file"):
        if getattr(config, key) is not None and not config.secure:
            raise InvalidInput(f"{path}.{key}", "needs a broker address that starts with mqtts://")
    for key, needed in (("password_env", "username_env"), ("key_file", "cert_file")):
        if getattr(config, key) is not None and getattr(config, needed) is None:
            raise InvalidInput(f"{path}.{key}", f"needs {needed} too")
    return config


def _is_address(url: str) -> bool:
    try:
        parts = urlsplit(url)
        usable = parts.scheme in _PORTS and bool((parts.hostname or "").encode("idna")) and parts.port != 0
    except ValueError:
        return False
    return usable and url.isprintable() and parts.path in {"", "/"} and not re.search(r"[@?#\s]", url)

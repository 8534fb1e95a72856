"""Take work from the broker of the ``[mqtt]`` table."""

import os
import ssl
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from wsaios.bootstrap.certificates import renewing_context
from wsaios.config.mqtt import MqttConfig
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.monitoring.metrics.exposition import mqtt_metrics
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.access.identity import Identity, role_of
from wsaios.server.app import Server

try:
    from wsaios.server.mqtt.connection import Broker
    from wsaios.server.mqtt.subscriber import Backend, Subscriber
except ModuleNotFoundError as error:
    raise MissingExtra("paho-mqtt, which the [mqtt] table needs,", "mqtt") from error


class MqttListener:
    """Reads its login and certificates at once, and connects in the background, so a broker may be down.

    Raises:
        InvalidInput: an environment variable is not set, or a TLS file cannot be used.
    """

    def __init__(self, server: Server, config: MqttConfig, folder: Path) -> None:
        gateway = server.gateway
        broker = Broker(
            *config.host_and_port,
            client_id=config.client_id or f"wsaios-{config.prefix.replace('/', '-')}",
            in_flight=config.in_flight,
            username=_secret("username_env", config.username_env),
            password=_secret("password_env", config.password_env),
            tls=_tls(config, folder) if config.secure else None,
        )
        backend = Backend(gateway.access, gateway.catalog, lambda: gateway.role() == "owner", gateway.log)
        identity = Identity("mqtt", config.tenant, role_of(config.role))
        subscriber = self._subscriber = Subscriber(backend, broker, config.prefix, identity)
        metrics = view_of(server.scheduler).metrics()
        metrics.others.append(lambda: mqtt_metrics(subscriber.counts, connected=subscriber.connected))
        self.address = config.broker
        gateway.protocols.mqtt = config

    def listening(self) -> AbstractAsyncContextManager[None]:
        """Take messages during the block."""
        return self._subscriber.running()

    def close(self) -> None:
        """Do nothing, since it holds no port."""


def _secret(key: str, variable: str | None) -> str | None:
    if variable is None:
        return None
    secret = os.environ.get(variable, "")
    if not secret or not secret.isprintable():
        raise InvalidInput(f"mqtt.{key}", f"the environment variable {variable} is not set, or is not printable text")
    return secret


def _tls(config: MqttConfig, folder: Path) -> ssl.SSLContext:
    files = [str(folder / name) for name in (config.ca_file, config.cert_file, config.key_file) if name]
    return renewing_context(files, lambda: _load_tls(config, folder))


def _load_tls(config: MqttConfig, folder: Path) -> ssl.SSLContext:
    key = "ca_file"
    try:
        context = ssl.create_default_context(cafile=None if config.ca_file is None else folder / config.ca_file)
        if config.cert_file is not None:
            key = "cert_file"
            context.load_cert_chain(folder / config.cert_file, folder / (config.key_file or config.cert_file))
    except (OSError, ValueError) as error:
        raise InvalidInput(f"mqtt.{key}", f"cannot be used: {getattr(error, 'strerror', None) or error}") from error
    return context

"""Take work from the broker of the ``[mqtt]`` table."""

from contextlib import AbstractAsyncContextManager
from pathlib import Path

from wsaios.config.sections.mqtt import MqttConfig
from wsaios.kernel.errors import MissingExtra
from wsaios.monitoring.metrics.exposition import mqtt_metrics
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.access.identity import Identity, role_of
from wsaios.server.app import Server
from wsaios.server.brokers.logins import client_context, secret_in
from wsaios.server.brokers.submissions import Backend

try:
    from wsaios.server.mqtt.connection import Broker
    from wsaios.server.mqtt.subscriber import Subscriber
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
            username=secret_in("mqtt.username_env", config.username_env),
            password=secret_in("mqtt.password_env", config.password_env),
            tls=client_context("mqtt", config, folder) if config.secure else None,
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

"""Take work from the topics of the ``[kafka.NAME]`` tables."""

from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from wsaios.config.convert import key_path
from wsaios.config.sections.kafka import KafkaConfig, check_batch_options
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.monitoring.sources import SOURCE_PROBLEMS
from wsaios.monitoring.metrics.exposition import kafka_metrics
from wsaios.scheduler.api.records import Records
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.server.app import Server
from wsaios.server.brokers.submissions import Backend

try:
    from wsaios.server.kafka.connection import Login
    from wsaios.server.kafka.reader import Reader
    from wsaios.server.kafka.status import Status
except ModuleNotFoundError as error:
    raise MissingExtra("aiokafka, which a [kafka.NAME] table needs,", "kafka") from error


class KafkaListener:
    """Reads the logins and certificates at once, and connects in the background, so a broker may be down.

    Raises:
        InvalidInput: an environment variable is not set, a file cannot be used, or an option does not fit its model.
    """

    def __init__(self, server: Server, sources: Mapping[str, KafkaConfig], folder: Path) -> None:
        gateway = server.gateway
        view = view_of(server.scheduler)
        backend = Backend(gateway.access, gateway.catalog, lambda: gateway.role() == "owner", gateway.log)
        problems = Records(view.ask, SOURCE_PROBLEMS)
        self._readers = []
        figures = {}
        for name, config in sources.items():
            if config.handler is not None and config.batch_options:
                check_batch_options(key_path("kafka", name), config, gateway.catalog.spec(config.handler))
            status = Status(name, gateway.log, problems)
            self._readers.append(Reader(backend, config, Login(name, config, folder), status))
            figures[name] = status.figures
        view.metrics().others.append(lambda: kafka_metrics(figures))
        self.address = ", ".join(f"kafka://{config.brokers[0]}/{config.topic}" for config in sources.values())

    @asynccontextmanager
    async def listening(self) -> AsyncIterator[None]:
        """Take records during the block."""
        async with AsyncExitStack() as stack:
            for reader in self._readers:
                await stack.enter_async_context(reader.running())
            try:
                yield
            finally:
                # All readers stop at once, so that their waits for a broker do not add up.
                for reader in self._readers:
                    reader.stop()

    def close(self) -> None:
        """Do nothing, since it holds no port."""

"""Open and close aiokafka's clients, and name the cause when they fail."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, NamedTuple

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, ConsumerRecord, TopicPartition, errors
from aiokafka.admin import AIOKafkaAdminClient

from wsaios.config.convert import key_path
from wsaios.config.sections.kafka import KafkaConfig
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.monitoring.sources import SourceProblem
from wsaios.server.brokers.logins import client_context, secret_from, secret_in

TIMEOUT_S: Final = 15
"""How long the cluster may take to answer. aiokafka repeats some requests for ever."""
REFRESH_S: Final = 3
"""How often the topic's partitions and their ends are read."""
_REQUEST_TIMEOUT_MS: Final = 10_000
_SAMPLE_TIMEOUT_MS: Final = 5000
_LINGER_MS: Final = 5
_CLOSE_S: Final = 2
_UNASSIGN_S: Final = 0.05
_LOGIN_ERRORS: Final = (
    errors.SaslAuthenticationFailed,
    errors.AuthenticationFailedError,
    errors.UnsupportedSaslMechanismError,
    errors.IllegalSaslStateError,
)
_ACCESS_ERRORS: Final = (errors.TopicAuthorizationFailedError, errors.GroupAuthorizationFailedError)
_logged_errors: Final[ContextVar[list[Exception] | None]] = ContextVar("logged_errors", default=None)
_closing: Final[set[asyncio.Future[Any]]] = set()


class MissingTopic(Exception):
    """The cluster does not list the topic that is this error's argument."""


class OutcomeNotWritten(Exception):
    """The results topic has not taken an outcome. This error's argument is aiokafka's."""


class Connection(NamedTuple):
    """The started clients, and what the cluster said then. `stored` has the group's offset for each partition."""

    consumer: AIOKafkaConsumer
    producer: AIOKafkaProducer | None
    cluster_id: str
    stored: dict[TopicPartition, Any]


class Login:
    """The options that all clients of one table share. The constructor raises `InvalidInput` if one is unusable."""

    def __init__(self, name: str, config: KafkaConfig, folder: Path) -> None:
        self._path = key_path("kafka", name)
        self._config = config
        self._folder = folder
        self._context = client_context(self._path, config, folder) if config.tls else None
        self.options()

    def options(self) -> dict[str, Any]:
        """Return the options for a new client. Files are read again, so that a changed password takes effect."""
        config = self._config
        protocol = "SSL" if config.tls else "PLAINTEXT"
        options = {
            "bootstrap_servers": config.brokers,
            "client_id": "wsaios",
            "request_timeout_ms": _REQUEST_TIMEOUT_MS,
            "security_protocol": protocol,
            "ssl_context": self._context,
        }
        if config.sasl is None:
            return options
        return options | {
            "security_protocol": f"SASL_{protocol}",
            "sasl_mechanism": config.sasl,
            "sasl_plain_username": self._secret("username", config.username_env, config.username_file),
            "sasl_plain_password": self._secret("password", config.password_env, config.password_file),
        }

    def _secret(self, name: str, variable: str | None, file: str | None) -> str | None:
        if file is not None:
            return secret_from(f"{self._path}.{name}_file", self._folder / file)
        return secret_in(f"{self._path}.{name}_env", variable)


@asynccontextmanager
async def connect(config: KafkaConfig, login: Login) -> AsyncIterator[Connection]:
    """Start the clients for the block. The consumer never joins the group, so nothing can cause a rebalance."""
    options = login.options()
    cluster_id, stored = await _describe(config, options)
    consumer = AIOKafkaConsumer(
        **options,
        group_id=config.group,
        enable_auto_commit=False,
        auto_offset_reset="none",
        isolation_level="read_committed",
        metadata_max_age_ms=REFRESH_S * 1000,
    )
    producer = AIOKafkaProducer(**options, acks="all", linger_ms=_LINGER_MS) if config.results else None
    try:
        await consumer.start()
        if producer is not None:
            await producer.start()
            with writing_results():
                await producer.partitions_for(config.results)
        yield Connection(consumer, producer, cluster_id, stored)
    finally:
        # Without a broker, the producer stops only when its requests have timed out. Nothing needs to wait for that.
        await _wait_until_closed([_stop(consumer)] if producer is None else [_stop(consumer), producer.stop()])


async def first_record(login: Login, partition: TopicPartition, offset: int) -> ConsumerRecord | None:
    """Return the first record at or after an offset, or None if there is none that can be read.

    It has a consumer of its own, because aiokafka may stop fetching if an assignment is replaced.
    """
    consumer = AIOKafkaConsumer(**login.options(), auto_offset_reset="none")
    try:
        await consumer.start()
        consumer.assign([partition])
        consumer.seek(partition, offset)
        with suppress(Exception):  # aiokafka passes on the errors of its decoders
            if batches := await consumer.getmany(timeout_ms=_SAMPLE_TIMEOUT_MS, max_records=1):
                return batches[partition][0]
        return None
    finally:
        await _wait_until_closed([_stop(consumer)])


@contextmanager
def writing_results() -> Iterator[None]:
    """Raise `OutcomeNotWritten` for the producer's errors, apart from those of the connection and the login."""
    try:
        yield
    except (errors.KafkaConnectionError, errors.NodeNotReadyError, *_LOGIN_ERRORS):
        raise
    except errors.KafkaError as error:
        raise OutcomeNotWritten(error) from error


async def _wait_until_closed(stops: list[Awaitable[None]]) -> None:
    """Wait briefly for clients to stop. After that, they finish in the background."""
    closing = asyncio.gather(*stops, return_exceptions=True)
    _closing.add(closing)
    closing.add_done_callback(_closing.discard)
    await asyncio.wait([closing], timeout=_CLOSE_S)


async def _stop(consumer: AIOKafkaConsumer) -> None:
    # If a failed fetch is waiting for its retry, `stop` raises CancelledError and leaves the connections open.
    # Giving up the partitions ends the fetches first.
    if consumer.assignment():
        consumer.unsubscribe()
        await asyncio.sleep(_UNASSIGN_S)
    await consumer.stop()


async def _describe(config: KafkaConfig, options: dict[str, Any]) -> tuple[str, dict[TopicPartition, Any]]:
    """Return the cluster's id and the group's offsets. Raise `MissingTopic` unless both topics exist."""
    admin = AIOKafkaAdminClient(**options)
    try:
        await admin.start()
        # A broker may create a topic that it is asked about by name. That is welcome only for the results.
        if config.topic not in await admin.list_topics():
            raise MissingTopic(config.topic)
        names = [name for name in (config.topic, config.results) if name]
        topics = {topic["topic"]: topic for topic in await admin.describe_topics(names)}
        for name in names:
            if topics[name]["error_code"]:
                raise MissingTopic(name)
        numbers = sorted(partition["partition"] for partition in topics[config.topic]["partitions"])
        partitions = [TopicPartition(config.topic, number) for number in numbers]
        stored = await admin.list_consumer_group_offsets(config.group, partitions=partitions)
        cluster = await admin.describe_cluster()
        return cluster.get("cluster_id") or "", {partition: stored[partition] for partition in partitions}
    finally:
        with suppress(OSError):
            await admin.close()


def capture_library_log() -> list[Exception]:
    """Divert what aiokafka logs for this task and the tasks that it starts. Return a list with the last error in it.

    aiokafka logs each retry, ten times a second, and it gives the cause of a failed connection only in its log.
    An application's own clients log as before.
    """
    for name in list(logging.root.manager.loggerDict):
        if name.partition(".")[0] == "aiokafka":
            logging.getLogger(name).addFilter(_is_foreign)
    logged: list[Exception] = []
    _logged_errors.set(logged)
    return logged


def _is_foreign(record: logging.LogRecord) -> bool:
    logged = _logged_errors.get()
    if logged is None:
        return True
    for argument in record.args or ():
        if isinstance(argument, Exception):
            logged[:] = [argument]
    return False


def problem_of(error: BaseException, logged: list[Exception], config: KafkaConfig) -> SourceProblem:
    """Explain why a connection has failed. `logged` is the result of `capture_library_log`."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    if isinstance(error, OutcomeNotWritten):
        return _results_problem(error.args[0], config)
    is_unreachable = isinstance(error, OSError | errors.KafkaConnectionError | errors.NodeNotReadyError)
    if is_unreachable and logged:
        error = logged[-1]
    reason = str(error) or type(error).__name__
    if isinstance(error, MissingTopic):
        what = f"the Kafka topic {reason} does not exist, or this login may not see it"
        remedy = "create the topic, or correct its name"
    elif isinstance(error, _LOGIN_ERRORS):
        # Some of these errors quote the connection, which differs each time.
        what = f"the Kafka broker refused the login: {type(error).__name__}"
        remedy = "check sasl, the user name and the password"
    elif isinstance(error, _ACCESS_ERRORS):
        what = f"the Kafka broker denied access: {reason}"
        remedy = "allow this login to read the topic, to use the group and to write the results"
    elif isinstance(error, errors.CommitFailedError):
        what = f"another consumer is a member of the Kafka group {config.group}"
        remedy = "stop that consumer, or choose another group"
    elif isinstance(error, ssl.SSLError):
        what = f"no TLS connection to the Kafka broker: {reason}"
        remedy = "check tls, ca_file and cert_file"
    elif is_unreachable:
        what = f"no connection to the Kafka broker at {', '.join(config.brokers)}: {reason}"
        remedy = "check that it runs, and that tls and sasl match its listener; the service keeps trying"
    else:
        what = f"the Kafka topic {config.topic} cannot be read: {reason}"
        remedy = "correct that file" if isinstance(error, InvalidInput) else "see the broker's log"
    return SourceProblem(what, remedy)


def _results_problem(error: Exception, config: KafkaConfig) -> SourceProblem:
    what = f"outcomes cannot be written to the Kafka topic {config.results}"
    if isinstance(error, _ACCESS_ERRORS):
        return SourceProblem(f"{what}: the Kafka broker denied access: {error}", "allow this login to write to it")
    # aiokafka does not know the code of INVALID_RECORD. Older brokers call such a record corrupt.
    if isinstance(error, errors.UnknownError | errors.CorruptRecordException):
        cause = "the broker refused one, as it does if the topic is compacted and the record has no key"
        remedy = "give that topic cleanup.policy=delete; if it has that, see the broker's log"
        return SourceProblem(f"{what}: {cause}: {error}", remedy)
    return SourceProblem(f"{what}: {error}", "check that topic, and see the broker's log; the service keeps trying")

"""The ``[kafka.NAME]`` tables: the topics from which `wsaios serve` takes work."""

import re
from typing import Annotated, Any, Final, Literal

import msgspec

from wsaios.config.convert import check_table, check_variable, convert, key_path
from wsaios.config.sections.attempt_options import check_attempt_options
from wsaios.definitions.batch_definitions import new_definition
from wsaios.definitions.batch_options import ASKING, split_options
from wsaios.definitions.calls import check_name
from wsaios.kernel.batches.batch_definition import BatchDefinition
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import DEFAULT_TENANT, TENANT_NAME, HandlerSpec

_ADDRESS: Final = re.compile(r"(?:[\w.-]{1,253}|\[[0-9A-Fa-f:.]+\]):([1-9][0-9]{0,4})", re.ASCII)
_MAX_PORT: Final = 65535
_KAFKA_NAME: Final = re.compile(r"[\w.-]{1,249}", re.ASCII)
_NAME_RULE: Final = "must be 1 to 249 ASCII letters, digits or the characters _ . -"


class KafkaConfig(msgspec.Struct, frozen=True, kw_only=True):
    """One topic. Paths are relative to the configuration file.

    The leader reads every partition without joining the consumer group. It notices a new partition or a reset of the
    group's offsets within seconds, and reads a new partition from its beginning. If the broker is down or rejects the
    login, the service stays up and retries at least every 10 seconds, rereading the password file.

    A record is identified by its cluster, position, timestamp, key, headers and value. If you edit `prompt`, records
    that are read again keep their original answers, as long as they fit the new template. If a record has a
    ``traceparent`` header, its work joins that trace.

    Each outcome has a ``wsaios-source`` header with ``TOPIC:PARTITION:OFFSET``. A compacted `results` topic needs
    records with keys. `keep` accepts paths such as ``customer.id``, and skips missing fields.

    Attributes:
        brokers: Some of the cluster's brokers, each as ``HOST:PORT``.
        topic: The topic to read.
        handler: The handler or ``model/NAME`` that gets each record's value as its arguments.
        workflow: In place of `handler`, the published workflow that gets the value as its input.
        results: The topic for the outcomes.
        group: The consumer group that stores the offsets; ``wsaios-NAME`` if omitted. No other consumer may use it.
        start: Where a new group starts.
        in_flight: The most records that are read and unfinished.
        ordered: Whether records with the same key run in order. A workflow needs ``false``.
        tenant: The tenant of every record.
        options: The options of each task, such as ``max_attempts``.
        tls: Whether to use TLS. The broker's certificate is always verified.
        ca_file: The authorities that may sign the broker's certificate, in place of the system's.
        cert_file: A client certificate.
        key_file: The certificate's key, unless `cert_file` contains it.
        sasl: The mechanism of the login.
        username_env: The environment variable with the user name.
        username_file: A file with the user name, in place of `username_env`.
        password_env: The environment variable with the password.
        password_file: A file with the password, in place of `password_env`.
        prompt: For a model, a template that the record's fields fill, as a row's columns do in a batch.
        system: The system text, as for a batch.
        labels: The labels of which the model chooses one, as for a batch.
        fields: The fields that the model extracts, as for a batch.
        schema: The JSON Schema of the answer, as for a batch.
        keep: The record's fields that its outcome repeats under ``record``, such as its id.
    """

    brokers: list[str]
    topic: str
    handler: str | None = None
    workflow: str | None = None
    results: str | None = None
    group: str | None = None
    start: Literal["earliest", "latest"] = "earliest"
    in_flight: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 500
    ordered: bool = True
    tenant: str = DEFAULT_TENANT
    options: dict[str, object] = {}
    tls: bool = False
    ca_file: str | None = None
    cert_file: str | None = None
    key_file: str | None = None
    sasl: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] | None = None
    username_env: str | None = None
    username_file: str | None = None
    password_env: str | None = None
    password_file: str | None = None
    prompt: str | None = None
    system: str | None = None
    labels: list[str] | dict[str, str] | None = None
    fields: list[str] | None = None
    schema: dict[str, Any] | None = None
    keep: list[str] = []

    @property
    def batch_options(self) -> dict[str, Any]:
        """The given keys that are options of a batch. `BatchOptions` has their rules."""
        return {name: value for name in ASKING if (value := getattr(self, name, None)) is not None}


def definition_for(config: KafkaConfig, spec: HandlerSpec | None) -> BatchDefinition:
    """Return the definition of a batch with the table's options. `spec` is its handler's. Raises `InvalidInput`."""
    options, _ = split_options(config.batch_options)
    return new_definition(options, config.handler or "a workflow", (), lambda _: spec)


def check_batch_options(path: str, config: KafkaConfig, spec: HandlerSpec | None = None) -> None:
    """Raise `InvalidInput`, with the path of the key, if a batch would refuse the table's options."""
    try:
        definition_for(config, spec)
    except InvalidInput as error:
        raise InvalidInput(f"{path}.{error.field}", error.reason) from None


def kafka_config(path: str, section: object) -> dict[str, KafkaConfig]:
    """Validate the ``kafka`` section, and fill in each `group`. Raises `InvalidInput` with the path of the key."""
    sources: dict[str, KafkaConfig] = {}
    for name, table in check_table(path, section).items():
        table_path = key_path(path, name)
        if not isinstance(table, dict):
            raise InvalidInput(table_path, "must be in a table with a name, such as [kafka.tickets]")
        if not _KAFKA_NAME.fullmatch(name):
            raise InvalidInput(table_path, f"its name {_NAME_RULE}")
        config = convert(table_path, table, KafkaConfig)
        if config.group is None:
            config = msgspec.structs.replace(config, group=f"wsaios-{name}")
        _check_topics(table_path, config)
        _check_work(table_path, config)
        _check_login(table_path, config)
        for other_name, other in sources.items():
            if (other.group, other.topic) == (config.group, config.topic) and set(other.brokers) & set(config.brokers):
                reason = f"{key_path(path, other_name)} reads this topic in the same group; give each its own"
                raise InvalidInput(f"{table_path}.group", reason)
        sources[name] = config
    return sources


def _check_topics(path: str, config: KafkaConfig) -> None:
    addresses = [_ADDRESS.fullmatch(broker) for broker in config.brokers]
    if not addresses or not all(address and int(address[1]) <= _MAX_PORT for address in addresses):
        raise InvalidInput(f"{path}.brokers", 'must list addresses of the form HOST:PORT, such as ["localhost:9092"]')
    for key, name in (("topic", config.topic), ("results", config.results), ("group", config.group)):
        if name is not None and not _KAFKA_NAME.fullmatch(name):
            raise InvalidInput(f"{path}.{key}", _NAME_RULE)
    if config.results == config.topic:
        raise InvalidInput(f"{path}.results", "must differ from topic, or each outcome would be read as a new record")


def _check_work(path: str, config: KafkaConfig) -> None:
    if (config.handler is None) == (config.workflow is None):
        raise InvalidInput(path, "needs either handler or workflow")
    if config.workflow is None:
        check_name(f"{path}.handler", config.handler)
        check_attempt_options(f"{path}.options", config.options)
    else:
        check_name(f"{path}.workflow", config.workflow)
        if config.ordered:
            raise InvalidInput(f"{path}.workflow", "needs ordered = false, since runs cannot be ordered by key")
        if config.options:
            raise InvalidInput(f"{path}.options", "needs a handler; give a workflow's steps their own options")
    if config.batch_options:
        check_batch_options(path, config)
    if config.keep and config.results is None:
        raise InvalidInput(f"{path}.keep", "needs results, the topic for the outcomes")
    if not re.fullmatch(TENANT_NAME, config.tenant):
        raise InvalidInput(f"{path}.tenant", "must be 1 to 64 letters, digits or the characters _ . @ -")


def _check_login(path: str, config: KafkaConfig) -> None:
    for key in ("ca_file", "cert_file"):
        if getattr(config, key) is not None and not config.tls:
            raise InvalidInput(f"{path}.{key}", "needs tls = true")
    if config.key_file is not None and config.cert_file is None:
        raise InvalidInput(f"{path}.key_file", "needs cert_file too")
    for secret in ("username", "password"):
        check_variable(f"{path}.{secret}_env", getattr(config, f"{secret}_env"))
        given = [key for key in (f"{secret}_env", f"{secret}_file") if getattr(config, key) is not None]
        if config.sasl is None and given:
            raise InvalidInput(f"{path}.{given[0]}", "needs sasl, the mechanism of the login")
        if config.sasl is not None and len(given) != 1:
            raise InvalidInput(f"{path}.sasl", f"needs either {secret}_env or {secret}_file")

"""Map a record onto a request, and its outcome onto a record of the results topic."""

from contextlib import suppress
from hashlib import blake2b
from typing import Any, Final

import msgspec
from aiokafka import AIOKafkaProducer, ConsumerRecord, errors

from wsaios.config.sections.kafka import KafkaConfig
from wsaios.definitions.template import value_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.monitoring.trace import parse_traceparent
from wsaios.server.access.catalog import Catalog
from wsaios.server.brokers.outcomes import Reply, without_result
from wsaios.server.brokers.submissions import Submission, decode_payload, run_request, task_request
from wsaios.server.kafka.template import RecordTemplate

SOURCE_HEADER: Final = "wsaios-source"
_MAX_ORDER_KEY_CHARS: Final = 120
_TOO_LARGE: Final = (errors.MessageSizeTooLargeError, errors.RecordListTooLargeError)


def source_of(record: ConsumerRecord) -> str:
    """Return ``TOPIC:PARTITION:OFFSET``."""
    return f"{record.topic}:{record.partition}:{record.offset}"


def digest_of(record: ConsumerRecord, cluster_id: str, config: KafkaConfig) -> str:
    """Identify the work for one record, which is the same each time that the record is read.

    A topic that is created again repeats its offsets, and aiokafka cannot read a topic's id. A producer may repeat
    timestamps too. So everything in the record counts.
    """
    reader = (cluster_id, config.group, config.handler, config.workflow)
    content = (source_of(record), record.timestamp, record.key, record.headers, record.value)
    return blake2b(msgspec.msgpack.encode((reader, content)), digest_size=20).hexdigest()


def order_key_of(record: ConsumerRecord, config: KafkaConfig) -> str | None:
    """Return the record's order key, if it has one. It shows the record's key if that is short, printable text."""
    if record.key is None or not config.ordered:
        return None
    name = f"kafka:{config.group}:{config.topic}:{record.key.decode(errors='surrogateescape')}"
    if len(name) <= _MAX_ORDER_KEY_CHARS and name.isprintable():
        return name
    return f"kafka:{blake2b(name.encode(errors='surrogateescape'), digest_size=20).hexdigest()}"


def request_of(
    record: ConsumerRecord, digest: str, config: KafkaConfig, catalog: Catalog, template: RecordTemplate
) -> Submission:
    """Return the request that a record makes. Raise InvalidInput unless its value is a JSON object that fits."""
    values = decode_payload(record.value, "value")
    options: dict[str, Any] = config.options | {"idempotency_key": f"kafka:{digest}"}
    if order_key := order_key_of(record, config):
        options["order_key"] = order_key
    for name, value in record.headers:
        if name == "traceparent" and value and (trace := parse_traceparent(value.decode(errors="replace"))):
            options["traceparent"] = trace.traceparent
    if config.handler is None:
        return run_request(config.workflow or "", values, options)
    return task_request(catalog, config.handler, template.arguments(config.handler, values), options)


def kept_fields(record: ConsumerRecord, names: list[str]) -> dict[str, object]:
    """Return those of the named fields that a record has. A name may be a path, as in a template."""
    try:
        values = decode_payload(record.value, "value")
    except InvalidInput:
        return {}
    kept = {}
    for name in names:
        with suppress(InvalidInput):
            kept[name] = value_of(name, values)
    return kept


async def send_outcome(producer: AIOKafkaProducer, topic: str, record: ConsumerRecord, reply: Reply) -> None:
    """Return once the broker has the outcome. One that is too large loses its result, kept fields and key in turn."""
    headers = [(SOURCE_HEADER, source_of(record).encode())]

    async def send(value: Reply, key: bytes | None) -> None:
        await producer.send_and_wait(topic, msgspec.json.encode(value), key, headers=headers)

    with suppress(*_TOO_LARGE):
        return await send(reply, record.key)
    shorter = without_result(reply)
    with suppress(*_TOO_LARGE):
        return await send(shorter, record.key)
    if shorter.pop("record", None):
        with suppress(*_TOO_LARGE):
            return await send(shorter, record.key)
    return await send(shorter, None)

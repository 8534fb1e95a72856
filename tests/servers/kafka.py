"""A Kafka broker on 127.0.0.1: librdkafka's mock cluster, or the real one that WSAIOS_TEST_KAFKA names as HOST:PORT."""

import ctypes
import json
import os
from typing import NamedTuple
from uuid import uuid4

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition, cimpl
from confluent_kafka.admin import AdminClient, NewTopic

REAL_BROKER = "WSAIOS_TEST_KAFKA"
_QUIET = {"enable.metrics.push": False, "log_level": 0}
_TIMEOUT_S = 60
_BROKER_ID = 1
_PRODUCE = 0


class Outcome(NamedTuple):
    source: str
    key: bytes | None
    value: dict


class MockCluster:
    """One broker in a thread of this process. Python's package lacks the functions of rdkafka_mock.h."""

    def __init__(self):
        library = self._library = ctypes.CDLL(cimpl.__file__)
        for name in ("conf_new", "new", "mock_cluster_new"):
            getattr(library, f"rd_kafka_{name}").restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        settings = ctypes.c_void_p(library.rd_kafka_conf_new())
        library.rd_kafka_conf_set(settings, b"log_level", b"0", None, ctypes.c_size_t(0))
        self._client = ctypes.c_void_p(library.rd_kafka_new(0, settings, None, ctypes.c_size_t(0)))
        self._cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(self._client, 1))
        self.address = self.call("cluster_bootstraps").decode()

    def call(self, function, *arguments):
        encoded = [argument.encode() if isinstance(argument, str) else argument for argument in arguments]
        return getattr(self._library, f"rd_kafka_mock_{function}")(self._cluster, *encoded)

    def close(self):
        self.call("cluster_destroy")
        self._library.rd_kafka_destroy(self._client)


class Kafka:
    """A broker, with the clients that a user would have. What only the mock can do skips the test on a real one."""

    def __init__(self, *, mock=False):
        real = None if mock else os.environ.get(REAL_BROKER)
        self._mock = None if real else MockCluster()
        self.is_mock = not real
        self.address = real or self._mock.address
        self._options = {"bootstrap.servers": self.address, "reconnect.backoff.max.ms": 200, **_QUIET}
        self._partitions = {}
        self._consumers = {}
        self._outcomes = {}

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for consumer in self._consumers.values():
            consumer.close()
        if self._mock is not None:
            self._mock.close()

    @property
    def mock(self):
        return self._mock or pytest.skip("only the mock cluster can be told to do this")

    def new_topic(self, partitions=1, name=None):
        name = name or f"wsaios-test-{uuid4().hex[:12]}"
        if self._mock is None:
            admin = AdminClient(self._options)
            admin.create_topics([NewTopic(name, partitions)])[name].result(_TIMEOUT_S)
        else:
            assert self._mock.call("topic_create", name, partitions, 1) == 0
        self._partitions[name] = partitions
        return name

    def delete_topic(self, topic):
        assert self.mock.call("topic_delete", topic) == 0

    def remove_records(self, topic, before):
        """Remove the start of partition 0, as retention does."""
        assert self.mock.call("partition_delete_records", topic, 0, ctypes.c_int64(before)) == 0

    def refuse_next_write(self, error_code):
        self.mock.call("push_request_errors_array", _PRODUCE, ctypes.c_size_t(1), (ctypes.c_int * 1)(error_code))

    def take_down(self):
        self.mock.call("broker_set_down", _BROKER_ID)

    def bring_up(self):
        self.mock.call("broker_set_up", _BROKER_ID)

    def advertise(self, port):
        """Make the broker tell its clients to connect to another port of 127.0.0.1."""
        self.mock.call("broker_set_host_port", _BROKER_ID, "127.0.0.1", port)

    def send(self, topic, records, compression="none", **options):
        """Send pairs of a key and a value. A value that is neither bytes nor None is sent as JSON."""
        producer = Producer({**self._options, "enable.idempotence": True, "compression.type": compression})
        producer.list_topics(topic, timeout=_TIMEOUT_S)
        for key, value in records:
            is_raw = value is None or isinstance(value, bytes)
            producer.produce(topic, value if is_raw else json.dumps(value), key, **options)
        assert producer.flush(_TIMEOUT_S) == 0

    def outcomes(self, topic):
        """Return all that has arrived in a topic so far."""
        consumer = self._consumer(f"reader-{topic}")
        if topic not in self._outcomes:
            self._outcomes[topic] = []
            consumer.assign([TopicPartition(topic, number, 0) for number in range(self._partitions[topic])])
        for record in consumer.consume(1000, 0.02):
            if not record.error():
                source = dict(record.headers())["wsaios-source"].decode()
                self._outcomes[topic].append(Outcome(source, record.key(), json.loads(record.value())))
        return self._outcomes[topic]

    def committed(self, group, topic):
        """Return the sum of a group's offsets."""
        partitions = [TopicPartition(topic, number) for number in range(self._partitions[topic])]
        return sum(max(0, stored.offset) for stored in self._consumer(group).committed(partitions, _TIMEOUT_S))

    def reset(self, group, topic, offset):
        """Move a group's offset in partition 0, as an operator does."""
        self._consumer(group).commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)

    def _consumer(self, group):
        if group not in self._consumers:
            options = {"group.id": group, "enable.auto.commit": False, "fetch.wait.max.ms": 50}
            self._consumers[group] = Consumer(self._options | options)
        return self._consumers[group]

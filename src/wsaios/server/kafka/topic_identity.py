"""Tell a topic that was created again from a group that was deleted.

Both lose the group's offsets. With ``start = "latest"``, the records of the new topic must be read, but the backlog of
the old one must not. aiokafka cannot read a topic's id, so one of its records stands for it.
"""

from typing import NamedTuple

from aiokafka import TopicPartition

from wsaios.config.sections.kafka import KafkaConfig
from wsaios.server.kafka.connection import Login, first_record
from wsaios.server.kafka.records import digest_of


class Sample(NamedTuple):
    """The position and the digest of a record."""

    partition: TopicPartition
    offset: int
    digest: str


class TopicIdentity:
    """What a reader knows of its topic from earlier connections. `held` has the offsets that each partition has now."""

    def __init__(self, config: KafkaConfig, login: Login) -> None:
        self._login = login
        self._config = config
        self._sample: Sample | None = None
        self._was_empty = False

    def remember(self, sample: Sample) -> None:
        """Keep a record of the topic, unless one is known."""
        self._sample = self._sample or sample

    async def take_sample(self, cluster_id: str, held: dict[TopicPartition, range]) -> None:
        """Replace what is known by one of the oldest records."""
        self._sample = None
        partition = next((partition for partition, offsets in held.items() if offsets), None)
        self._was_empty = partition is None
        if partition is not None:
            self._sample = await self._fetch(cluster_id, partition, held[partition].start)

    async def has_changed(self, cluster_id: str, held: dict[TopicPartition, range]) -> bool:
        """Return whether the topic has none of its earlier records."""
        sample = self._sample
        if sample is None:
            return self._was_empty
        offsets = held.get(sample.partition)
        if offsets is None or offsets.stop <= sample.offset:
            return True
        # Retention and compaction remove a record, but never put another one at its offset.
        current = await self._fetch(cluster_id, sample.partition, sample.offset) if sample.offset in offsets else None
        return current is not None and current.offset == sample.offset and current != sample

    async def _fetch(self, cluster_id: str, partition: TopicPartition, offset: int) -> Sample | None:
        record = await first_record(self._login, partition, offset)
        return None if record is None else Sample(partition, record.offset, digest_of(record, cluster_id, self._config))

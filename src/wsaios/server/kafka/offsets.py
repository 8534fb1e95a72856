"""Decide where each partition is read from, and commit how far its records are finished."""

import asyncio
import time
from collections.abc import Iterable
from typing import Final

from aiokafka import ConsumerRecord, TopicPartition

from wsaios.config.sections.kafka import KafkaConfig
from wsaios.kernel.reports.views import amount
from wsaios.server.kafka.connection import TIMEOUT_S, Connection, MissingTopic
from wsaios.server.kafka.progress import Progress
from wsaios.server.kafka.records import digest_of
from wsaios.server.kafka.status import Status
from wsaios.server.kafka.topic_identity import Sample, TopicIdentity

_RECOMMIT_S: Final = 3600
"""A broker forgets the offsets of a group without members, by default seven days after their last commit."""


class Outdated(Exception):
    """The topic or the group has changed, so reading must begin again at the group's offsets."""


class Offsets:
    """The offsets of all partitions, for the time of one connection.

    Attributes:
        progress: That of each partition.
    """

    def __init__(self, connection: Connection, config: KafkaConfig, status: Status, identity: TopicIdentity) -> None:
        self.progress: dict[TopicPartition, Progress] = {}
        self._cluster_id = connection.cluster_id
        self._identity = identity
        self._first_read: Sample | None = None
        self._consumer = connection.consumer
        self._stored = connection.stored
        self._config = config
        self._status = status
        self._committed: dict[TopicPartition, tuple[int, str]] = {}
        self._ends: dict[TopicPartition, int] = {}
        self._recommit_at_s = 0.0

    async def assign(self) -> None:
        """Take all partitions, and commit where each begins."""
        partitions = list(self._stored)
        oldest = await self._consumer.beginning_offsets(partitions)
        self._ends = await self._consumer.end_offsets(partitions)
        is_new_group = all(stored.offset < 0 for stored in self._stored.values())
        held = {partition: range(oldest[partition], self._ends[partition]) for partition in partitions}
        skips_backlog = (
            is_new_group
            and self._config.start == "latest"
            and not await self._identity.has_changed(self._cluster_id, held)
        )
        starts = self._ends if skips_backlog else {part: self._start_of(part, oldest[part]) for part in partitions}
        self._consumer.assign(partitions)
        for partition, stored in self._stored.items():
            start = starts[partition]
            self._consumer.seek(partition, start)
            self.progress[partition] = Progress(start, (stored.metadata or "") if start == stored.offset else "")
        await self.commit()
        if self._config.start == "latest":
            await self._identity.take_sample(self._cluster_id, held)
        if is_new_group:
            backlog = sum(map(len, held.values()))
            where = "after the newest record, and skips" if skips_backlog else "at the oldest record, and will read"
            event = f"a new Kafka group starts {where} {amount(backlog, 'record')}"
            self._status.warn(event, group=self._config.group, topic=self._config.topic)

    def note_read(self, partition: TopicPartition, record: ConsumerRecord) -> None:
        """Keep the first record that is read, as the sample of a topic that was empty."""
        if self._first_read is None:
            digest = digest_of(record, self._cluster_id, self._config)
            self._first_read = Sample(partition, record.offset, digest)

    async def commit(self) -> None:
        """Commit the offsets that have advanced. Raise `Outdated` in place of overwriting somebody else's change."""
        is_due = time.monotonic() >= self._recommit_at_s
        first_read = self._first_read
        changed = {}
        async with asyncio.timeout(TIMEOUT_S):
            for partition in self.progress:
                position = await self._consumer.position(partition)
                offset_and_note = self.progress[partition].to_commit(position)
                if is_due or offset_and_note != self._committed[partition]:
                    changed[partition] = offset_and_note
            if changed:
                await self._check_unchanged(changed.keys() & self._committed.keys())
                await self._consumer.commit(changed)
        self._committed.update(changed)
        # The group still had its offsets after that record was read, so it is not from a new topic.
        if changed and first_read is not None:
            self._identity.remember(first_read)
        if is_due:
            self._recommit_at_s = time.monotonic() + _RECOMMIT_S
        lags = (max(0, end - self._committed[partition][0]) for partition, end in self._ends.items())
        self._status.figures.lag = sum(lags)

    async def refresh(self) -> None:
        """Read the ends of the partitions. Raise `Outdated` if there are new partitions, or the offsets were moved."""
        numbers = self._consumer.partitions_for_topic(self._config.topic)
        if numbers is None:
            raise MissingTopic(self._config.topic)
        if len(numbers) != len(self.progress):
            raise Outdated(f"the topic now has {len(numbers)} partitions")
        async with asyncio.timeout(TIMEOUT_S):
            await self._check_unchanged(self.progress)
            self._ends = await self._consumer.end_offsets(list(self.progress))

    async def seek_oldest(self, positions: dict[TopicPartition, int]) -> None:
        """Continue at the oldest record of partitions whose positions the broker has called out of range."""
        oldest = await self._consumer.beginning_offsets(list(positions))
        for partition, position in positions.items():
            if position < oldest[partition]:
                self._warn_of_removed(partition, position, oldest[partition])
            else:
                # Only the broker can tell: the end that this consumer sees lies before any open transaction.
                event = "the group's offset is beyond the end of a Kafka partition; reading from its oldest record"
                self._status.warn(event, partition=partition.partition, offset=position)
                self.progress[partition] = Progress(oldest[partition])
            self._consumer.seek(partition, oldest[partition])

    def _start_of(self, partition: TopicPartition, oldest: int) -> int:
        offset: int = self._stored[partition].offset
        if 0 <= offset < oldest:
            self._warn_of_removed(partition, offset, oldest)
        return max(offset, oldest)

    def _warn_of_removed(self, partition: TopicPartition, offset: int, oldest: int) -> None:
        event = "Kafka's retention has removed records before they were finished"
        self._status.warn(event, partition=partition.partition, offsets=f"{offset} to {oldest - 1}")

    async def _check_unchanged(self, partitions: Iterable[TopicPartition]) -> None:
        """Notice an operator's reset, and a topic that was created again: Kafka deletes its offsets with a topic."""
        expected = {partition: self._committed[partition][0] for partition in partitions}
        stored = await asyncio.gather(*map(self._consumer.committed, expected))
        if None in stored:
            # aiokafka also says so when the group has moved to another broker, since it overlooks that error.
            raise Outdated("the broker no longer reports the group's offsets")
        if stored != list(expected.values()):
            raise Outdated("somebody else has changed the group's offsets")

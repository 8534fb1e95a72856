"""Take records from the consumer, and stop a partition at a transaction marker that aiokafka cannot read."""

import asyncio
from collections import deque
from typing import Final

from aiokafka import AIOKafkaConsumer, TopicPartition
from aiokafka.errors import KafkaError, OffsetOutOfRangeError

from wsaios.kernel.monitoring.sources import SourceProblem
from wsaios.server.kafka.in_flight import InFlight
from wsaios.server.kafka.offsets import Offsets
from wsaios.server.kafka.status import Status

_FETCH_WAIT_MS: Final = 1000
_POLL_S: Final = 0.05
_EMPTY_MARKER: Final = "Control batch did not contain any records"
"""aiokafka's error for a marker that compaction has emptied. It has no class of its own, and names no partition."""


class Fetcher:
    """Reads as many records as there is room for. The partitions take turns, so that many keys are in flight.

    A call that meets an empty marker also drops the records before it. So from then on, each call takes one record of
    one partition, until one fails again. That partition's position is then at the marker.
    """

    def __init__(self, consumer: AIOKafkaConsumer, offsets: Offsets, in_flight: InFlight, status: Status) -> None:
        self._consumer = consumer
        self._offsets = offsets
        self._in_flight = in_flight
        self._status = status
        self._is_locating_marker = False

    async def run(self) -> None:
        """Read until the connection fails or this task is cancelled."""
        partitions = deque(self._offsets.progress)
        while True:
            await self._in_flight.wait_for_room()
            share = max(1, self._in_flight.room // len(partitions))
            for _ in range(len(partitions)):
                partitions.rotate()
                if await self._read(partitions[0], most=1 if self._is_locating_marker else share):
                    break
            else:
                await self._wait_for_record()
            await asyncio.sleep(0)  # a backlog of tombstones never fills the room

    async def _wait_for_record(self) -> None:
        if self._is_locating_marker:
            await asyncio.sleep(_POLL_S)
        else:
            # If one partition cannot be decoded, aiokafka drops what the same call took from the others, but keeps
            # their new positions, which would then be committed. So a call for all partitions takes only one record.
            await self._read(most=1, timeout_ms=_FETCH_WAIT_MS)

    async def _read(self, *chosen: TopicPartition, most: int, timeout_ms: int = 0) -> bool:
        try:
            batches = await self._consumer.getmany(*chosen, timeout_ms=timeout_ms, max_records=most)
        except OffsetOutOfRangeError as error:
            await self._offsets.seek_oldest(error.args[0])
            return False
        except KafkaError as error:
            if error.args != (_EMPTY_MARKER,):
                raise
            if self._is_locating_marker:
                await self._stop_at_marker(chosen[0])
            else:
                self._is_locating_marker = True
            return False
        # The consumer's position is already past these records, so nothing may be awaited until they are started.
        for partition, records in batches.items():
            self._offsets.note_read(partition, records[0])
            for record in records:
                self._in_flight.start(record, self._offsets.progress[partition])
        return bool(batches)

    async def _stop_at_marker(self, partition: TopicPartition) -> None:
        self._is_locating_marker = False
        self._consumer.pause(partition)
        offset = await self._consumer.position(partition)
        what = (
            f"partition {partition.partition} of the Kafka topic {partition.topic} has stopped at offset {offset}, "
            "because aiokafka cannot read the empty transaction marker that compaction has left there"
        )
        remedy = (
            f"once the group's offset in that partition is {offset}, move it to the next record with "
            "`kafka-consumer-groups --reset-offsets --to-offset`; that skips no record"
        )
        self._status.report("partition", SourceProblem(what, remedy))

"""Read one topic while this scheduler leads, and connect again after every failure."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from wsaios.config.sections.kafka import KafkaConfig
from wsaios.server.brokers.submissions import FIRST_RETRY_S, LAST_RETRY_S, Backend
from wsaios.server.kafka.connection import REFRESH_S, Login, capture_library_log, connect, problem_of
from wsaios.server.kafka.fetcher import Fetcher
from wsaios.server.kafka.in_flight import InFlight
from wsaios.server.kafka.offsets import Offsets, Outdated
from wsaios.server.kafka.status import Status
from wsaios.server.kafka.topic_identity import TopicIdentity

_POLL_S: Final = 0.2
_COMMIT_S: Final = 0.5
_LAST_COMMIT_S: Final = 2


class Reader:
    """Keeps no work between connections: a record that is read again finds its work by its idempotency key."""

    def __init__(self, backend: Backend, config: KafkaConfig, login: Login, status: Status) -> None:
        self._backend = backend
        self._config = config
        self._login = login
        self._status = status
        self._identity = TopicIdentity(config, login)
        self._stopping = asyncio.Event()
        self._retry_s = FIRST_RETRY_S

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Take records during the block; then commit what is finished, and leave the rest in the topic."""
        task = asyncio.create_task(self._follow_role())
        try:
            yield
        finally:
            self.stop()
            await task

    def stop(self) -> None:
        """Begin to stop."""
        self._stopping.set()

    async def _follow_role(self) -> None:
        while not self._stopping.is_set():
            if self._backend.leads():
                await self._lead()
            else:
                await self._pause()

    async def _lead(self) -> None:
        reading = asyncio.create_task(self._reconnect())
        try:
            while self._backend.leads() and not self._stopping.is_set() and not reading.done():
                await self._status.store()
                await self._pause()
        finally:
            # aiokafka swallows a cancellation in a few places.
            while not reading.done():
                reading.cancel()
                await asyncio.wait([reading], timeout=LAST_RETRY_S / 2)
            self._status.figures.lag = 0
            # The topic may change while another scheduler reads it.
            self._identity = TopicIdentity(self._config, self._login)
            if self._backend.leads():
                await self._status.clear()

    async def _pause(self) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), _POLL_S)

    async def _reconnect(self) -> None:
        logged = capture_library_log()
        while self._backend.leads() and not self._stopping.is_set():
            logged.clear()
            try:
                await self._serve()
            except* Outdated as changes:
                event = "reading a Kafka topic again from the group's offsets"
                self._status.warn(event, reason=str(changes.exceptions[0]))
            except* Exception as failures:  # noqa: BLE001  # nothing that a broker does may end the reader
                self._status.report("connection", problem_of(failures, logged, self._config))
            await asyncio.sleep(self._retry_s)
            self._retry_s = min(2 * self._retry_s, LAST_RETRY_S)

    async def _serve(self) -> None:
        """Use one connection, until it fails or this task is cancelled."""
        figures = self._status.figures
        async with connect(self._config, self._login) as connection:
            offsets = Offsets(connection, self._config, self._status, self._identity)
            await offsets.assign()
            figures.connected = True
            try:
                async with asyncio.TaskGroup() as tasks:
                    in_flight = InFlight(self._backend, self._config, connection, self._status, tasks)
                    tasks.create_task(Fetcher(connection.consumer, offsets, in_flight, self._status).run())
                    tasks.create_task(self._keep_committing(offsets))
            finally:
                figures.connected = False
                figures.unfinished = 0
                self._status.resolve("key")
                self._status.resolve("partition")
                self._status.resolve("submission")
                if self._backend.leads():
                    with suppress(Exception):  # without this commit, some outcomes are sent again
                        await asyncio.wait_for(offsets.commit(), _LAST_COMMIT_S)

    async def _keep_committing(self, offsets: Offsets) -> None:
        while True:
            refresh_at_s = time.monotonic() + REFRESH_S
            while time.monotonic() < refresh_at_s:
                await asyncio.sleep(_COMMIT_S)
                await offsets.commit()
            await offsets.refresh()
            # Only now, since a connection that may not write its results fails soon after it is made.
            self._status.resolve("connection")
            self._retry_s = FIRST_RETRY_S

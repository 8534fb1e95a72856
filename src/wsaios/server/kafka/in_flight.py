"""Take each record that was read through its submission, its work and its outcome."""

import asyncio
from dataclasses import dataclass, field
from functools import partial

from aiokafka import ConsumerRecord

from wsaios.config.sections.kafka import KafkaConfig
from wsaios.kernel import errors
from wsaios.kernel.ids import decode
from wsaios.kernel.monitoring.sources import SourceProblem
from wsaios.server.access.identity import Identity, Role
from wsaios.server.brokers.outcomes import Reply, outcome, refusal
from wsaios.server.brokers.submissions import LAST_RETRY_S, Accepted, Backend, logged_reason, retried, submit
from wsaios.server.kafka import records
from wsaios.server.kafka.connection import Connection, writing_results
from wsaios.server.kafka.progress import Progress
from wsaios.server.kafka.status import Status
from wsaios.server.kafka.template import RecordTemplate, UnfitTemplate


@dataclass
class _Key:
    """The unfinished records with one key. The lock is fair, so they are submitted in the order of their offsets."""

    unfinished: int = 0
    submitting: asyncio.Lock = field(default_factory=asyncio.Lock)
    last: asyncio.Task[None] | None = None


class InFlight:
    """The unfinished records of one connection. Each has a task in `tasks`, which fails only if the broker does."""

    def __init__(
        self, backend: Backend, config: KafkaConfig, connection: Connection, status: Status, tasks: asyncio.TaskGroup
    ) -> None:
        self._backend = backend
        self._config = config
        self._template = RecordTemplate(config, backend.catalog)
        self._connection = connection
        self._status = status
        self._tasks = tasks
        self._identity = Identity("kafka", config.tenant, Role.SUBMITTER)
        self._guard = backend.access.guard(self._identity)
        self._throttling = asyncio.Lock()
        self._keys: dict[bytes, _Key] = {}
        self._finished_one = asyncio.Event()

    @property
    def room(self) -> int:
        """How many more records may be read."""
        return self._config.in_flight - self._status.figures.unfinished

    async def wait_for_room(self) -> None:
        """Return once a record may be read."""
        while not self.room:
            self._finished_one.clear()
            await self._finished_one.wait()

    def start(self, record: ConsumerRecord, progress: Progress) -> None:
        """Start the work for a record, unless it is a tombstone or is already finished."""
        digest = records.digest_of(record, self._connection.cluster_id, self._config)
        if not progress.begin(record.offset, digest):
            return
        if record.value is None:
            self._status.figures.records["skipped"] += 1
            progress.finish(record.offset)
            return
        key = self._keys.get(record.key) or _Key()
        if self._config.ordered and record.key is not None:
            self._keys[record.key] = key
        key.unfinished += 1
        self._status.figures.unfinished += 1
        key.last = self._tasks.create_task(self._take(record, digest, progress, key, key.last))
        if key.unfinished == self._config.in_flight > 1:
            name = record.key[:80].decode(errors="replace")
            what = f"the Kafka key {name!r} fills all {key.unfinished} places of in_flight, so no other record is read"
            remedy = "raise in_flight, use more keys or set ordered = false; for a stuck key, see `wsaios task why`"
            self._status.report("key", SourceProblem(what, remedy, may_pass=True))
        elif key.unfinished == 1:
            self._status.resolve("key")

    async def _take(
        self, record: ConsumerRecord, digest: str, progress: Progress, key: _Key, previous: asyncio.Task[None] | None
    ) -> None:
        reply = await self._answer(record, digest, key)
        if self._connection.producer is not None:
            if previous is not None:
                await previous  # the outcomes of a key keep their order too
            if self._config.keep:
                reply["record"] = records.kept_fields(record, self._config.keep)
            with writing_results():
                await records.send_outcome(self._connection.producer, self._config.results or "", record, reply)
        progress.finish(record.offset)
        key.unfinished -= 1
        if not key.unfinished:
            self._keys.pop(record.key, None)
        self._status.figures.unfinished -= 1
        if self.room > self._config.in_flight // 2:
            self._status.resolve("key")
        self._finished_one.set()

    async def _answer(self, record: ConsumerRecord, digest: str, key: _Key) -> Reply:
        try:
            async with key.submitting:
                work = await self._submit(record, digest)
        except Exception as error:  # noqa: BLE001  # no record may block the ones after it
            self._status.figures.records["refused"] += 1
            self._status.warn(
                "a Kafka record was refused", record=records.source_of(record), reason=logged_reason(error)
            )
            return refusal(error)
        self._status.figures.records["accepted"] += 1
        try:
            return await retried(partial(outcome, self._guard, work))
        except (errors.UnknownTask, errors.UnknownRun) as error:
            # The record was read before, and its work has been pruned since.
            return refusal(error) | {"id": work.id, "state": "unknown"}

    async def _submit(self, record: ConsumerRecord, digest: str) -> Accepted:
        """Submit a record's work. Wait where the cause of a refusal would refuse the whole backlog."""
        async with self._throttling:
            await retried(partial(self._backend.access.throttle, self._identity))
        while True:
            try:
                request = records.request_of(record, digest, self._config, self._backend.catalog, self._template)
                work = await submit(self._guard, request)
            except errors.IdempotencyConflict as error:
                # The record was read before, and its template or the version of its workflow has changed since.
                return Accepted(request, decode(error.task_id, "task" if self._config.handler else "run"))
            except errors.QuotaExceeded as error:
                if error.too_large:
                    raise
                what = f"Kafka records wait for the quota {error.quota} of the tenant {error.tenant!r}"
                self._status.report("submission", SourceProblem(what, "wait, or raise that quota", may_pass=True))
                await asyncio.sleep(min(error.retry_after_s, LAST_RETRY_S))
            except (
                errors.UnknownHandler,
                errors.UnknownModel,
                errors.UnknownWorkflow,
                errors.MissingExtra,
                UnfitTemplate,
            ) as error:
                remedy = "add what is missing to the service, or correct the table and restart"
                self._status.report("submission", SourceProblem(f"Kafka records wait: {error}", remedy))
                await asyncio.sleep(1)
            else:
                self._status.resolve("submission")
                return work

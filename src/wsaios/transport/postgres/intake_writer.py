"""Writes to the intake of a PostgreSQL ledger. Concurrent submits share a row, and are sent one statement at a time."""

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.errors import (
    IdempotencyConflict,
    InvalidInput,
    LedgerUnavailable,
    Unacknowledged,
    UnknownTask,
    WsaiosError,
)
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.tasks.intake import IntakeKind, IntakeTask
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.service.futures import settle

_MAX_SUBMITS: Final = 1000
_BYTES: Final = 4 << 20
_LEASE: Final = 1024
_LEASE_S: Final = 5.0
_BACKOFF_S: Final = (0.05, 0.5)
_LOCKED: Final = 0
_LOCKED_BACKOFF_S: Final = (0.01, 0.25)


class IntakeEntry(NamedTuple):
    """A row to insert into the intake."""

    kind: IntakeKind
    ids: IdRange
    batch: int
    ready: bool
    body: bytes


class PendingSubmit(NamedTuple):
    """A task that is queued for writing, and the future that receives its id."""

    entry: IntakeTask
    future: asyncio.Future[int]

    @property
    def needs_own_row(self) -> bool:
        """Whether it needs its own row, so that the database can check its idempotency key or dependencies."""
        return bool(self.entry.task.idempotency_key or self.entry.task.depends_on)


class IntakeWriter:
    """Writes to the intake, and retries after a lost connection without writing anything twice."""

    def __init__(self, link: SharedConnection, retry_s: float, written: Callable[[], None]) -> None:
        """Prepare the writer. `written` is called whenever there are new rows to admit."""
        self.link = link
        self.retry_s = retry_s
        self.written = written
        self._queue: deque[PendingSubmit] = deque()
        self._sender: asyncio.Task[None] | None = None
        self._ids = IdRange(0, 0)
        self._leased_s = float("-inf")
        self._encode = msgspec.msgpack.Encoder().encode

    async def submit(self, entry: IntakeTask) -> int:
        """Write a task and return its id once it is committed. Concurrent submits share a commit.

        If an open transaction holds the task's idempotency key, the task waits for it without blocking other submits. A
        task with dependencies waits for a pruning step in the same way.

        Raises:
            InvalidInput, IdempotencyConflict: the task was refused.
            LedgerUnavailable: the database is unreachable; nothing was written.
            Unacknowledged: it is unknown whether the task was written.
        """
        pause_s = _LOCKED_BACKOFF_S[0]
        while (task_id := await self._enqueue(entry)) == _LOCKED:
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 2, _LOCKED_BACKOFF_S[1])
        return task_id

    async def ids(self, count: int) -> IdRange:
        """Allocate a range of new ids in the database.

        Raises:
            LedgerUnavailable: the database is unreachable.
        """

        async def fetch(*, again: bool) -> int:
            # Retrying is safe: the ids in a lost answer are never used.
            del again
            return int((await self.link.rows("intake_ids", wanted=count))[0][0])

        return IdRange(await self.retry(fetch, writes=False), count)

    async def lease(self, count: int) -> IdRange:
        """Return new ids from a cached range. Ids encode their creation time, so the cache expires after 5 s.

        Raises:
            LedgerUnavailable: the database is unreachable.
        """
        if self._ids.length < count or time.monotonic() - self._leased_s > _LEASE_S:
            self._ids = await self.ids(max(count, _LEASE))
            self._leased_s = time.monotonic()
        taken = IdRange(self._ids.first, count)
        self._ids = IdRange(self._ids.at(count), self._ids.length - count)
        return taken

    async def add(self, entries: Sequence[IntakeEntry]) -> None:
        """Insert rows exactly once.

        Raises:
            LedgerUnavailable: the database is unreachable; nothing was written.
            Unacknowledged: it is unknown whether the rows were written.
        """
        columns: dict[str, list[Any]] = {
            "kinds": [int(entry.kind) for entry in entries],
            "firsts": [entry.ids.first for entry in entries],
            "lasts": [entry.ids.last for entry in entries],
            "lengths": [entry.ids.length for entry in entries],
            "batches": [entry.batch for entry in entries],
            "readies": [entry.ready for entry in entries],
            "bodies": [entry.body for entry in entries],
        }

        async def write(*, again: bool) -> None:
            if again and await self._known([entries[0].ids.first]):
                return
            await self.link.change("intake_add", **columns)

        await self.retry(write)

    async def retry[T](self, work: Callable[..., Awaitable[T]], *, writes: bool = True) -> T:
        """Return the result of `work`. After a lost connection, call it with ``again=True``, for up to `retry_s`.

        Pass ``writes=False`` if the caller need not know whether `work` took effect.

        Raises:
            LedgerUnavailable: the database is unreachable; nothing was written.
            Unacknowledged: it is unknown whether the write took effect.
        """
        again = False
        until_s = time.monotonic() + self.retry_s
        pause_s = _BACKOFF_S[0]
        sent = False
        while True:
            try:
                if again:
                    await self.link.settle()
                return await work(again=again)
            except LedgerUnavailable as error:
                again = again or self.link.doubtful
                sent = sent or self.link.unsettled
                over = time.monotonic() > until_s
                if not again or (over and not (writes and sent)):
                    raise
                if over:
                    raise Unacknowledged(str(error)) from error
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 2, _BACKOFF_S[1])

    async def close(self) -> None:
        """Wait until the queued submits are written."""
        if self._sender is not None:
            await asyncio.wait((self._sender,))

    def _enqueue(self, entry: IntakeTask) -> asyncio.Future[int]:
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._queue.append(PendingSubmit(entry, future))
        if self._sender is None:
            self._sender = asyncio.get_running_loop().create_task(self._send(), name="wsaios-intake-writer")
        return future

    async def _send(self) -> None:
        try:
            while self._queue:
                calls = self._next_group()
                for group in (
                    [call for call in calls if not call.needs_own_row],
                    [call for call in calls if call.needs_own_row],
                ):
                    if group:
                        await self._deliver(group)
        finally:
            self._sender = None

    async def _deliver(self, calls: list[PendingSubmit]) -> None:
        try:
            ids = await self.lease(len(calls))
            outcomes = await (
                self._write_separately(calls, ids) if calls[0].needs_own_row else self._write_together(calls, ids)
            )
            self.written()
        except Exception as error:  # noqa: BLE001  # any error must reach every waiting caller
            outcomes = [error] * len(calls)
        for call, outcome in zip(calls, outcomes, strict=True):
            settle(call.future, outcome)

    async def _write_together(self, calls: list[PendingSubmit], ids: IdRange) -> list[int | Exception]:
        body = self._encode([call.entry for call in calls])
        await self.add([IntakeEntry(IntakeKind.TASKS, ids, 0, ready=True, body=body)])
        return list(ids.span(0, len(calls)))

    async def _write_separately(self, calls: list[PendingSubmit], ids: IdRange) -> list[int | Exception]:
        task_ids = ids.span(0, len(calls))

        async def write(*, again: bool) -> list[Any]:
            existing = await self._known(task_ids) if again else set()
            fresh = [
                (task_id, call.entry) for task_id, call in zip(task_ids, calls, strict=True) if task_id not in existing
            ]
            rows = iter(await self.link.rows("intake_leave", **_columns(fresh, self._encode)) if fresh else ())
            return [(task_id, None, None) if task_id in existing else next(rows) for task_id in task_ids]

        rows = await self.retry(write)
        return [_outcome(call.entry, *row) for call, row in zip(calls, rows, strict=True)]

    async def _known(self, ids: Sequence[int]) -> set[int]:
        return {task_id for (task_id,) in await self.link.rows("intake_known", ids=list(ids))}

    def _next_group(self) -> list[PendingSubmit]:
        calls: list[PendingSubmit] = []
        size = 0
        while self._queue and len(calls) < _MAX_SUBMITS and size < _BYTES:
            calls.append(self._queue.popleft())
            size += len(calls[-1].entry.task.payload)
        return calls


def _columns(calls: Sequence[tuple[int, IntakeTask]], encode: Callable[[object], bytes]) -> dict[str, list[Any]]:
    tasks = [entry.task for _, entry in calls]
    return {
        "ids": [task_id for task_id, _ in calls],
        "bodies": [encode([entry]) for _, entry in calls],
        "tenants": [task.tenant.encode() for task in tasks],
        "keys": [task.idempotency_key.encode() or None for task in tasks],
        "digests": [task.digest for task in tasks],
        "windows_us": [task.idempotency_window_us for task in tasks],
        "parents": [msgspec.json.encode(task.depends_on).decode() for task in tasks],
    }


def _outcome(entry: IntakeTask, task_id: int | None, known: str | None, missing: int | None) -> int | WsaiosError:
    if missing is not None:
        return InvalidInput("depends_on", str(UnknownTask(encode(missing))))
    if task_id is None:
        return _LOCKED
    if known is not None and known != entry.task.digest:
        return IdempotencyConflict(entry.task.idempotency_key, encode(task_id))
    return task_id

"""Upload of a batch into the intake of a PostgreSQL ledger. Its rows stay invisible until it is sealed."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import Interrupted, LedgerUnavailable, Unacknowledged, WsaiosError
from wsaios.kernel.ids import IdRange
from wsaios.kernel.intake import IntakeBatch, IntakeKind, IntakeRows, IntakeTask
from wsaios.kernel.task import Batch, BatchState
from wsaios.transport.postgres.intake_writer import IntakeEntry, IntakeWriter

Made = Callable[[Callable[[], Awaitable[None]]], Awaitable[None]]
_FIRST_RUN: Final = 4096
_LONGEST_RUN: Final = 1 << 20


class PostgresBatchUpload:
    """Uploads rows in chunks, with one chunk in flight while the caller builds the next. `seal` accepts all or none."""

    def __init__(
        self, outbox: IntakeWriter, name: str, like: IntakeTask, made: Made, *, keep: bool, meta: dict[str, Any]
    ) -> None:
        """Prepare the upload without writing anything.

        Args:
            outbox: writes to the intake.
            name: the ledger's name in messages.
            like: the template for every row; only the arguments differ.
            made: runs the first write, creating the ledger if it does not exist.
            keep: whether the batch keeps the results of its rows.
            meta: the batch's metadata.
        """
        self._made = made
        self._outbox = outbox
        self._name = name
        self._like = like
        self._keep = keep
        self._meta = meta
        self._batch = 0
        self._rows = 0
        self._runs: list[IdRange] = []
        self._used = 0
        self._last: asyncio.Task[None] | None = None
        self._encode = msgspec.msgpack.Encoder().encode

    async def _start(self) -> None:
        ids = await self._outbox.ids(1)
        self._batch = ids.first
        await self._outbox.add([IntakeEntry(IntakeKind.BATCH, ids, self._batch, ready=False, body=self._head())])

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows, and wait until there is room for the next.

        Raises:
            Interrupted: the database became unreachable; no row is kept.
        """
        await self._begun()
        entries = [
            IntakeEntry(IntakeKind.ROWS, ids, self._batch, ready=False, body=self._encode(IntakeRows(self._like, part)))
            for ids, part in await self._placed(rows)
        ]
        await self._settle()
        self._rows += len(rows)
        self._last = asyncio.get_running_loop().create_task(self._outbox.add(entries))

    async def seal(self) -> Batch:
        """Complete the upload and return the batch, which is accepted exactly once.

        Raises:
            Interrupted: the database became unreachable before the batch was sealed; no row is kept.
            Unacknowledged: it is unknown whether the batch was accepted.
        """
        await self._begun()
        await self._settle()
        body = self._head()

        async def write(*, again: bool) -> bool:
            link = self._outbox.link
            whole = (await link.rows("intake_sealed", batch=self._batch))[0][0] if again else False
            if whole is False:
                whole = bool(await link.change("intake_seal", batch=self._batch, body=body))
            return bool(whole)

        if not await self._outbox.insist(write):
            raise Interrupted(self._name, self._rows)
        self._outbox.written()
        task, ranges = self._like.task, self._ranges()
        batch = Batch(self._batch, BatchState.SEALED, task.handler, task.tenant, 0, rows=self._rows, keep=self._keep)
        batch.ranges, batch.meta = ranges, self._meta
        return batch

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""
        last, self._last = self._last, None
        if last is not None:
            await asyncio.wait((last,))
            _ = last.exception()
        if self._batch:
            with suppress(WsaiosError):
                await self._outbox.link.change("intake_drop", batch=self._batch)

    async def _begun(self) -> None:
        # The header is written lazily, so a batch whose first rows are refused leaves nothing behind.
        if not self._batch:
            await self._made(self._start)

    async def _placed(self, rows: list[bytes]) -> list[tuple[IdRange, list[bytes]]]:
        """Assign ids to the rows. Each new id range is twice as long as the previous one, up to a limit."""
        placed = []
        while rows:
            if not self._runs or self._used == self._runs[-1].length:
                length = min(self._runs[-1].length * 2, _LONGEST_RUN) if self._runs else _FIRST_RUN
                self._runs.append(await self._new_run(length))
                self._used = 0
            run = self._runs[-1]
            count = min(len(rows), run.length - self._used)
            placed.append((IdRange(run.at(self._used), count), rows[:count]))
            self._used += count
            rows = rows[count:]
        return placed

    async def _new_run(self, length: int) -> IdRange:
        try:
            return await self._outbox.ids(length)
        except LedgerUnavailable as error:
            raise Interrupted(self._name, self._rows) from error

    async def _settle(self) -> None:
        last, self._last = self._last, None
        if last is None:
            return
        try:
            await last
        except (LedgerUnavailable, Unacknowledged) as error:
            raise Interrupted(self._name, self._rows) from error

    def _head(self) -> bytes:
        return self._encode(IntakeBatch(self._like, self._keep, self._meta, self._rows, self._ranges()))

    def _ranges(self) -> list[tuple[int, int]]:
        ranges = [(run.first, run.length) for run in self._runs]
        if ranges:
            ranges[-1] = (ranges[-1][0], self._used)
        return ranges

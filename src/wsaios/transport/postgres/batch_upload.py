"""Upload of a batch into the intake of a PostgreSQL ledger. Its rows stay invisible until it is sealed."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import msgspec

from wsaios.kernel.errors import Interrupted, LedgerUnavailable, Unacknowledged, WsaiosError
from wsaios.kernel.ids import IdRange
from wsaios.kernel.storage.batch_meta import Meta
from wsaios.kernel.tasks.intake import IntakeBatch, IntakeKind, IntakeRows, IntakeTask
from wsaios.kernel.tasks.task import Batch, BatchState
from wsaios.transport.postgres.intake_writer import IntakeEntry, IntakeWriter

WithLedger = Callable[[Callable[[], Awaitable[None]]], Awaitable[None]]
_FIRST_RANGE: Final = 4096
_MAX_RANGE: Final = 1 << 20


class PostgresBatchUpload:
    """Uploads rows in chunks, with one chunk in flight while the caller builds the next. `seal` accepts all or none."""

    def __init__(
        self,
        writer: IntakeWriter,
        name: str,
        template: IntakeTask,
        with_ledger: WithLedger,
        *,
        keep: bool,
        meta: Meta,
        key: str | None = None,
    ) -> None:
        """Prepare the upload without writing anything.

        Args:
            writer: writes to the intake.
            name: the ledger's name in messages.
            template: the template for every row; only the arguments differ.
            with_ledger: runs the first write, creating the ledger if it does not exist.
            keep: exempts the batch's rows from pruning.
            meta: the batch's metadata.
            key: identifies the batch for `BatchFind`, once the leader has admitted it.
        """
        self._with_ledger = with_ledger
        self._writer = writer
        self._name = name
        self._template = template
        self._keep = keep
        self._meta = meta
        self._key = key
        self._batch = 0
        self._rows = 0
        self._id_ranges: list[IdRange] = []
        self._used = 0
        self._in_flight: asyncio.Task[None] | None = None
        self._encode = msgspec.msgpack.Encoder().encode

    async def _start(self) -> None:
        ids = await self._writer.ids(1)
        self._batch = ids.first
        await self._writer.add([IntakeEntry(IntakeKind.BATCH, ids, self._batch, ready=False, body=self._header())])

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows, and wait until there is room for the next.

        Raises:
            Interrupted: the database became unreachable; no row is kept.
        """
        await self._ensure_started()
        entries = [
            IntakeEntry(
                IntakeKind.ROWS, ids, self._batch, ready=False, body=self._encode(IntakeRows(self._template, part))
            )
            for ids, part in await self._assign_ids(rows)
        ]
        await self._await_in_flight()
        self._rows += len(rows)
        self._in_flight = asyncio.get_running_loop().create_task(self._writer.add(entries))

    async def seal(self) -> Batch:
        """Complete the upload and return the batch, which is accepted exactly once.

        Raises:
            Interrupted: the database became unreachable before the batch was sealed; no row is kept.
            Unacknowledged: it is unknown whether the batch was accepted.
        """
        await self._ensure_started()
        await self._await_in_flight()
        body = self._header()

        async def write(*, again: bool) -> bool:
            link = self._writer.link
            sealed = (await link.rows("intake_sealed", batch=self._batch))[0][0] if again else False
            if sealed is False:
                sealed = bool(await link.change("intake_seal", batch=self._batch, body=body))
            return bool(sealed)

        if not await self._writer.retry(write):
            raise Interrupted(self._name, self._rows)
        self._writer.written()
        task = self._template.task
        ranges = self._ranges()
        batch = Batch(self._batch, BatchState.SEALED, task.handler, task.tenant, 0, rows=self._rows, keep=self._keep)
        batch.ranges = ranges
        batch.meta = self._meta
        return batch

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""
        last = self._in_flight
        self._in_flight = None
        if last is not None:
            await asyncio.wait((last,))
            _ = last.exception()
        if self._batch:
            with suppress(WsaiosError):
                await self._writer.link.change("intake_drop", batch=self._batch)

    async def _ensure_started(self) -> None:
        # The header is written lazily, so a batch whose first rows are refused leaves nothing behind.
        if not self._batch:
            await self._with_ledger(self._start)

    async def _assign_ids(self, rows: list[bytes]) -> list[tuple[IdRange, list[bytes]]]:
        """Assign ids to the rows. Each new id range is twice as long as the previous one, up to a limit."""
        placed = []
        while rows:
            if not self._id_ranges or self._used == self._id_ranges[-1].length:
                length = min(self._id_ranges[-1].length * 2, _MAX_RANGE) if self._id_ranges else _FIRST_RANGE
                self._id_ranges.append(await self._new_range(length))
                self._used = 0
            id_range = self._id_ranges[-1]
            count = min(len(rows), id_range.length - self._used)
            placed.append((IdRange(id_range.at(self._used), count), rows[:count]))
            self._used += count
            rows = rows[count:]
        return placed

    async def _new_range(self, length: int) -> IdRange:
        try:
            return await self._writer.ids(length)
        except LedgerUnavailable as error:
            raise Interrupted(self._name, self._rows) from error

    async def _await_in_flight(self) -> None:
        last = self._in_flight
        self._in_flight = None
        if last is None:
            return
        try:
            await last
        except (LedgerUnavailable, Unacknowledged) as error:
            raise Interrupted(self._name, self._rows) from error

    def _header(self) -> bytes:
        return self._encode(IntakeBatch(self._template, self._keep, self._meta, self._rows, self._ranges(), self._key))

    def _ranges(self) -> list[tuple[int, int]]:
        ranges = [(id_range.first, id_range.length) for id_range in self._id_ranges]
        if ranges:
            ranges[-1] = (ranges[-1][0], self._used)
        return ranges

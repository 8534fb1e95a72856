"""Upload of a batch to a SQLite ledger: streamed to the owner, or spooled and delivered at the end if there is none."""

import asyncio
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Final

import msgspec

from wsaios.api.requests import BatchAbort, BatchFind, BatchOpen, BatchRows, BatchSeal, Responder
from wsaios.kernel.errors import Interrupted, LedgerOwned, NotRunning, Unacknowledged
from wsaios.kernel.task import Batch, BatchState
from wsaios.transport.retry import ConnectionLost, RetryState
from wsaios.transport.unix.client import SocketClient

_IN_MEMORY_BYTES: Final = 8 << 20
_ROWS: Final = msgspec.msgpack.Decoder(list[bytes])
_PREFIX: Final = 4


class SocketBatchUpload:
    """Uploads rows in chunks, with one chunk in flight while the caller builds the next. `seal` accepts all or none."""

    def __init__(self, line: SocketClient, opening: BatchOpen) -> None:
        """Prepare the upload. `opening.key` must be unique, because it finds the batch after a lost answer."""
        self._line = line
        self._opening = opening
        self._to: _Sending | _Spool = _Spool()
        self._rows = 0

    async def start(self) -> None:
        """Open the batch with the owner if one is running; otherwise rows will be spooled."""
        try:
            wire = await self._line.reach()
            if wire is not None:
                sending = _Sending(wire)
                await sending.open(self._opening)
                self._to = sending
        except (ConnectionLost, NotRunning):
            # Keep spooling. `seal` delivers the rows to the process that owns the ledger by then.
            return

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows, and wait until there is room for the next.

        Raises:
            InvalidInput: a row was refused.
            Interrupted: the owner went away; no row is kept.
        """
        self._rows += len(rows)
        if isinstance(self._to, _Spool):
            self._to.put(rows)
            return
        try:
            await self._to.add(rows)
        except (ConnectionLost, NotRunning, Unacknowledged) as error:
            raise Interrupted(self._line.name, self._rows) from error

    async def seal(self) -> Batch:
        """Complete the upload and return the batch, which is accepted exactly once.

        Raises:
            Interrupted: the owner went away before it sealed the batch; no row is kept.
            Unacknowledged: the answer was lost, and no owner came back to confirm the outcome.
        """
        if isinstance(self._to, _Spool):
            with closing(self._to):
                return await self._deliver(self._to)
        try:
            return await self._to.seal()
        except NotRunning as error:
            raise Interrupted(self._line.name, self._rows) from error
        except (ConnectionLost, Unacknowledged) as error:
            found = await self._found(error)
            if found is None:
                raise Interrupted(self._line.name, self._rows) from error
            return found

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""
        if isinstance(self._to, _Spool):
            self._to.close()
            return
        with suppress(ConnectionLost, NotRunning):
            await self._to.abort()

    async def _deliver(self, spool: "_Spool") -> Batch:
        trouble = RetryState(self._line.name, self._line.retry_s, writes=True)
        error: Exception = NotRunning()
        while True:
            try:
                found = await self._found(error) if trouble.lost else None
                if found is not None:
                    return found
                wire = await self._line.reach()
                if wire is not None:
                    return await self._push(wire, spool)
                return await self._line.alone.visit(lambda dispatcher: self._push(dispatcher, spool))
            except (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged) as again:
                error = again
            await trouble.meet(error)

    async def _push(self, asker: Responder, spool: "_Spool") -> Batch:
        sending = _Sending(asker)
        await sending.open(self._opening)
        try:
            for rows in spool.chunks():
                await sending.add(rows)
            return await sending.seal()
        except BaseException:
            with suppress(ConnectionLost, NotRunning):
                await sending.abort()
            raise

    async def _found(self, why: Exception) -> Batch | None:
        """Look the batch up after a lost answer. Return it if it was sealed, or None if it never will be."""
        trouble = RetryState(self._line.name, self._line.retry_s, writes=True)
        find = BatchFind(self._opening.key)
        while True:
            error = why
            try:
                wire = await self._line.reach()
                if wire is None:
                    # Holding the lock guarantees that no owner is about to seal the batch.
                    found = await self._line.alone.visit(lambda dispatcher: dispatcher.ask(find))
                    return found if found is not None and found.state == BatchState.SEALED else None
                found = await wire.ask(find)
                if found is None or found.state == BatchState.SEALED:
                    return found
            except (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged) as again:
                error = again
            await trouble.meet(error)


class _Sending:
    """Sends the chunks of one batch to a `Responder`, in order."""

    def __init__(self, asker: Responder) -> None:
        self._asker = asker
        self._handle = 0
        self._last: asyncio.Task[None] | None = None

    async def open(self, opening: BatchOpen) -> None:
        self._handle = await self._asker.ask(opening)

    async def add(self, rows: list[bytes]) -> None:
        await self._settle()
        self._last = asyncio.get_running_loop().create_task(self._asker.ask(BatchRows(self._handle, rows)))

    async def seal(self) -> Batch:
        await self._settle()
        return await self._asker.ask(BatchSeal(self._handle))

    async def abort(self) -> None:
        last, self._last = self._last, None
        if last is not None:
            last.cancel()
            await asyncio.gather(last, return_exceptions=True)
        if self._handle:
            await self._asker.ask(BatchAbort(self._handle))

    async def _settle(self) -> None:
        last, self._last = self._last, None
        if last is not None:
            await last


class _Spool:
    """Stores chunks of rows in order: in memory up to 8 MiB, then in an anonymous temporary file."""

    def __init__(self) -> None:
        self._file: tempfile.SpooledTemporaryFile[bytes] | None = None
        self._encode = msgspec.msgpack.Encoder().encode

    def put(self, rows: list[bytes]) -> None:
        if self._file is None:
            self._file = tempfile.SpooledTemporaryFile(_IN_MEMORY_BYTES)  # noqa: SIM115  # closed by `close`
        data = self._encode(rows)
        self._file.write(len(data).to_bytes(_PREFIX, "big") + data)

    def chunks(self) -> Iterator[list[bytes]]:
        file = self._file
        if file is None:
            return
        file.seek(0)
        while prefix := file.read(_PREFIX):
            yield _ROWS.decode(file.read(int.from_bytes(prefix, "big")))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()

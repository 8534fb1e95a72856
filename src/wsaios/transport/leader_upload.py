"""Upload of a batch to the leader of a ledger: streamed, or spooled and delivered at the end."""

import asyncio
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from wsaios.kernel.errors import Interrupted, LedgerOwned, NotRunning, Unacknowledged
from wsaios.kernel.tasks.task import Batch, BatchState
from wsaios.scheduler.requests import BatchAbort, BatchFind, BatchOpen, BatchRows, BatchSeal, Responder
from wsaios.transport.retry import ConnectionLost, RetryState

if TYPE_CHECKING:
    from wsaios.transport.offline import OfflineAccess

_IN_MEMORY_BYTES: Final = 8 << 20
_ROWS: Final = msgspec.msgpack.Decoder(list[bytes])
_PREFIX: Final = 4


class LeaderClient(Protocol):
    """A client that reaches the leader of a ledger, or becomes the leader for a moment if there is none."""

    name: str
    retry_s: float

    @property
    def offline(self) -> OfflineAccess:
        """The access to the ledger while it has no leader."""

    async def connect(self) -> Responder | None:
        """Return the running leader, or None if there is none."""


class LeaderBatchUpload:
    """Uploads rows in chunks, with one chunk in flight while the caller builds the next. `seal` accepts all or none."""

    def __init__(self, client: LeaderClient, request: BatchOpen) -> None:
        """Prepare the upload. `request.key` must be unique, because it finds the batch after a lost answer."""
        self._client = client
        self._request = request
        self._target: _Sender | _Spool = _Spool()
        self._rows = 0

    async def start(self) -> None:
        """Open the batch with the leader if one is running. Otherwise, or without this call, rows are spooled."""
        try:
            connection = await self._client.connect()
            if connection is not None:
                sender = _Sender(connection)
                await sender.open(self._request)
                self._target = sender
        except ConnectionLost, NotRunning:
            # Keep spooling. `seal` delivers the rows to the process that owns the ledger by then.
            return

    async def add(self, rows: list[bytes]) -> None:
        """Add a chunk of rows, and wait until there is room for the next.

        Raises:
            InvalidInput: a row was refused.
            Interrupted: the leader went away; no row is kept.
        """
        self._rows += len(rows)
        if isinstance(self._target, _Spool):
            self._target.put(rows)
            return
        try:
            await self._target.add(rows)
        except (ConnectionLost, NotRunning, Unacknowledged) as error:
            raise Interrupted(self._client.name, self._rows) from error

    async def seal(self) -> Batch:
        """Complete the upload and return the batch, which is accepted exactly once.

        Raises:
            Interrupted: the leader went away before it sealed the batch; no row is kept.
            Unacknowledged: the answer was lost, and no leader came back to confirm the outcome.
        """
        if isinstance(self._target, _Spool):
            with closing(self._target):
                return await self._deliver(self._target)
        try:
            return await self._target.seal()
        except NotRunning as error:
            raise Interrupted(self._client.name, self._rows) from error
        except (ConnectionLost, Unacknowledged) as error:
            sealed = await self._find_sealed(error)
            if sealed is None:
                raise Interrupted(self._client.name, self._rows) from error
            return sealed

    async def abort(self) -> None:
        """Discard the upload. Safe to call in any state."""
        if isinstance(self._target, _Spool):
            self._target.close()
            return
        with suppress(ConnectionLost, NotRunning):
            await self._target.abort()

    async def _deliver(self, spool: _Spool) -> Batch:
        retry = RetryState(self._client.name, self._client.retry_s, writes=True)
        error: Exception = NotRunning()
        while True:
            try:
                sealed = await self._find_sealed(error) if retry.lost else None
                if sealed is not None:
                    return sealed
                connection = await self._client.connect()
                if connection is not None:
                    return await send_batch(connection, self._request, spool.chunks())
                return await self._client.offline.run_as_leader(
                    lambda dispatcher: send_batch(dispatcher, self._request, spool.chunks())
                )
            except (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged) as again:
                error = again
            await retry.backoff(error)

    async def _find_sealed(self, cause: Exception) -> Batch | None:
        """Look the batch up after a lost answer. Return it if it was sealed, or None if it never will be."""
        retry = RetryState(self._client.name, self._client.retry_s, writes=True)
        find = BatchFind(self._request.key)
        while True:
            error = cause
            try:
                connection = await self._client.connect()
                if connection is None:
                    # Holding the lock guarantees that no leader is about to seal the batch.
                    batch = await self._client.offline.run_as_leader(lambda dispatcher: dispatcher.ask(find))
                    return batch if batch is not None and batch.state == BatchState.SEALED else None
                batch = await connection.ask(find)
                if batch is None or batch.state == BatchState.SEALED:
                    return batch
            except (ConnectionLost, NotRunning, LedgerOwned, Unacknowledged) as again:
                error = again
            await retry.backoff(error)


async def send_batch(responder: Responder, request: BatchOpen, chunks: Iterable[list[bytes]]) -> Batch:
    """Upload a whole batch in one attempt, and return it."""
    sender = _Sender(responder)
    await sender.open(request)
    try:
        for rows in chunks:
            await sender.add(rows)
        return await sender.seal()
    except BaseException:
        with suppress(ConnectionLost, NotRunning):
            await sender.abort()
        raise


class _Sender:
    """Sends the chunks of one batch to a `Responder`, in order."""

    def __init__(self, responder: Responder) -> None:
        self._responder = responder
        self._handle = 0
        self._in_flight: asyncio.Task[None] | None = None

    async def open(self, request: BatchOpen) -> None:
        self._handle = await self._responder.ask(request)

    async def add(self, rows: list[bytes]) -> None:
        await self._await_in_flight()
        self._in_flight = asyncio.get_running_loop().create_task(self._responder.ask(BatchRows(self._handle, rows)))

    async def seal(self) -> Batch:
        await self._await_in_flight()
        return await self._responder.ask(BatchSeal(self._handle))

    async def abort(self) -> None:
        last = self._in_flight
        self._in_flight = None
        if last is not None:
            last.cancel()
            await asyncio.gather(last, return_exceptions=True)
        if self._handle:
            await self._responder.ask(BatchAbort(self._handle))

    async def _await_in_flight(self) -> None:
        last = self._in_flight
        self._in_flight = None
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

"""The scheduler of the command that owns a SQLite ledger, as a later command of the same user reaches it."""

from typing import Any, Final

import msgspec

from wsaios.batches.hosts.driver import BatchListener, Host, Rows
from wsaios.batches.sharing.run_needs import Needs
from wsaios.definitions.calls import TaskBuilder
from wsaios.kernel.errors import LedgerUnavailable, NotRunning
from wsaios.kernel.tasks.task import INTERACTIVE_FROM, Batch
from wsaios.scheduler.requests import BatchEnd, BatchOpen, FollowBatch, JoinRun, Request
from wsaios.transport.encoding import chunked, plain
from wsaios.transport.leader_upload import send_batch
from wsaios.transport.retry import ConnectionLost
from wsaios.transport.unix.client import SocketClient
from wsaios.transport.unix.connection import Connection
from wsaios.transport.unix.frames import MAX_FRAME_BYTES

_MARGIN_BYTES: Final = 1 << 16
_TRIAL_PRIORITY: Final = INTERACTIVE_FROM - 1
"""The highest priority that takes no reserved calls. Without it, a trial would wait for all rows of a long run."""


class JoinedHost(Host):
    """One connection to the leader. The batch runs only while it is open, and then `ConnectionLost` is raised."""

    is_joined = True
    _connection: Connection

    def __init__(self, url: str) -> None:
        self.url = url
        self._client = SocketClient(url)
        self._is_trial = False

    async def join(self, needs: Needs) -> str | None:
        """Return why the leader cannot do the work: an empty text if it can, and None if it does not listen now."""
        self._is_trial = needs.is_trial
        try:
            connection = await self._client.connect()
        except LedgerUnavailable as error:
            return f"it cannot be reached ({error.reason})"
        if connection is None:
            return None
        self._connection = connection
        if needs.on_workers:
            return "this run needs workers"
        return await self.ask(JoinRun(msgspec.json.encode(needs)))

    async def stop(self) -> None:
        """Close the connection."""
        await self._client.close()

    async def ask[A](self, request: Request[A], /) -> A:
        """Return the answer to a request."""
        try:
            return await self._connection.ask(request)
        except NotRunning as error:
            raise ConnectionLost(str(error)) from error

    async def submit(self, handler: str, rows: Rows, options: dict[str, Any], key: str, meta: dict[str, Any]) -> Batch:
        """Upload the batch. The rows of a trial go ahead of those that wait."""
        if self._is_trial and not options.get("priority"):
            options = options | {"priority": _TRIAL_PRIORITY}
        builder = TaskBuilder(MAX_FRAME_BYTES - _MARGIN_BYTES)
        chunks = chunked(rows(), lambda row: builder.encode(row, None))
        return await send_batch(self, BatchOpen(handler, plain(options), keep=True, meta=meta, key=key), chunks)

    async def release(self, batch: Batch, listener: BatchListener) -> None:
        """Let the rows of the batch start. Raises `NotPossible` if they are paused."""
        for note in await self.ask(FollowBatch(batch.id)):
            listener.note(note)

    async def continue_batch(self, batch: Batch) -> None:
        """Take up a batch that was released on an earlier scheduler."""
        await self.ask(FollowBatch(batch.id, continues=True))

    async def wait(self, batch: Batch) -> None:
        """Wait until every row of the batch has finished."""
        await self.ask(BatchEnd(batch.id))

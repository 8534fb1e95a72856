"""Streams that span several requests of a connection: batch uploads and task completions."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Mapping
from contextlib import aclosing
from typing import Any, Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.requests import Ranges
from wsaios.scheduler.service.request_arguments import arguments_of
from wsaios.system.shielding import shielded

_MAX_BUFFERED: Final = 20_000
SubmitRows = Callable[[AsyncIterator[Mapping[str, object]]], Coroutine[Any, Any, Batch]]


class BatchFeed:
    """Feeds chunks of uploaded rows into one batch submission."""

    def __init__(self, submit: SubmitRows) -> None:
        """Start the submission. `submit` accepts all rows or none, and returns the batch."""
        self._chunks: asyncio.Queue[tuple[list[bytes], asyncio.Future[None]] | None] = asyncio.Queue()
        self._task = asyncio.get_running_loop().create_task(submit(self._rows()), name="wsaios-batch-feed")
        self._task.add_done_callback(_retrieve_exception)
        self._used_s = self._task.get_loop().time()

    def idle_s(self) -> float:
        """Return the seconds since rows were last added."""
        return self._task.get_loop().time() - self._used_s

    async def add(self, rows: list[bytes]) -> None:
        """Add rows, and wait until they are consumed and there is room for more.

        Raises:
            WsaiosError: the batch was refused; none of its rows is kept.
        """
        taken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._used_s = self._task.get_loop().time()
        self._chunks.put_nowait((rows, taken))
        await asyncio.wait((taken, self._task), return_when=asyncio.FIRST_COMPLETED)
        if self._task.cancelled():
            raise InvalidInput("handle", "this batch upload was aborted")
        if self._task.done():
            self._task.result()

    async def seal(self) -> Batch:
        """End the input and return the accepted batch."""
        self._chunks.put_nowait(None)
        return await shielded(self._task)

    def stop(self) -> None:
        """Abort the batch unless it is already sealed."""
        self._task.cancel()

    async def abort(self) -> None:
        """Abort the batch unless it is already sealed, and wait until the abort is committed."""
        self._task.cancel()
        await asyncio.wait((self._task,))

    async def _rows(self) -> AsyncIterator[dict[str, Any]]:
        while (item := await self._chunks.get()) is not None:
            rows, taken = item
            for row in rows:
                yield arguments_of(row)
            if not taken.done():
                taken.set_result(None)


class CompletionStream:
    """Buffers task completions until the client fetches them."""

    def __init__(self, ended: AsyncGenerator[tuple[int, int]]) -> None:
        self._ended = ended
        self._buffer: deque[tuple[int, int]] = deque()
        self._available = asyncio.Event()
        self._room = asyncio.Event()
        self._task = asyncio.get_running_loop().create_task(self._gather(), name="wsaios-completion-stream")
        self._task.add_done_callback(self._on_done)

    async def next(self, limit: int) -> Ranges:
        """Wait for the next 1 to `limit` (id, state) pairs. Return an empty list once all tasks are reported."""
        while not self._buffer:
            if self._task.done():
                self._task.result()
                return []
            self._available.clear()
            await self._available.wait()
        page = [self._buffer.popleft() for _ in range(min(limit, len(self._buffer)))]
        self._room.set()
        return page

    def stop(self) -> None:
        """Stop collecting completions."""
        self._task.cancel()

    async def _gather(self) -> None:
        async with aclosing(self._ended) as ended:
            async for outcome in ended:
                self._buffer.append(outcome)
                self._available.set()
                while len(self._buffer) >= _MAX_BUFFERED:
                    self._room.clear()
                    await self._room.wait()

    def _on_done(self, task: asyncio.Task[None]) -> None:
        _retrieve_exception(task)
        self._available.set()


def _retrieve_exception(task: asyncio.Task[Any]) -> None:
    # The next request raises the error. If the connection closes first, asyncio must not log it as never retrieved.
    if not task.cancelled():
        task.exception()

"""Follow the live text of many tasks with shared requests, because on PostgreSQL each request costs several queries."""

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import Final

from msgspec.structs import replace

from wsaios.kernel.errors import LedgerOwned, LedgerUnavailable, NoOwner, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.live_text import UNKNOWN_TASK, TextCursor, TextPage, TextPiece
from wsaios.scheduler.requests import MAX_LIST, ReadTexts

Send = Callable[[ReadTexts], Awaitable[list[TextPage | None]]]
_INTERVAL_S: Final = 0.1
_WAIT_S: Final = 5.0
_MAX_OUTAGE_S: Final = 60.0
_RETRY_S: Final = 0.25


class _Reader:
    """What one reader has not taken yet. A part's pieces are joined, so they never outgrow the task's text."""

    def __init__(self, task: int) -> None:
        self.cursor = TextCursor(task)
        self._unread: dict[str, TextPiece] = {}
        self._state = ""
        self._error: Exception | None = None
        self._answered = asyncio.Event()

    def put(self, page: TextPage) -> None:
        self.cursor = page.cursor
        self._state = page.state
        for piece in page.pieces:
            earlier = self._unread.get(piece.name)
            if earlier is None or piece.restart:
                self._unread[piece.name] = piece
            else:
                self._unread[piece.name] = replace(piece, text=earlier.text + piece.text, restart=earlier.restart)
        self._answered.set()

    def fail(self, error: Exception) -> None:
        self._error = error
        self._answered.set()

    async def take(self) -> TextPage:
        await self._answered.wait()
        self._answered.clear()
        if self._error is not None:
            raise self._error
        if self._state == UNKNOWN_TASK:
            raise UnknownTask(encode(self.cursor.task))
        page = TextPage(self.cursor, list(self._unread.values()), self._state)
        self._unread.clear()
        return page


class _Poller:
    """Sends one request per interval for all the readers of an event loop that have none in progress."""

    def __init__(self, send: Send) -> None:
        self.readers: set[_Reader] = set()
        self._send = send
        self._due: list[_Reader] = []
        self._requests: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._next_s = 0.0

    def schedule(self, reader: _Reader) -> None:
        self._due.append(reader)
        if self._timer is None:
            delay_s = max(0.0, self._next_s - time.monotonic())
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._send_due)

    def stop(self) -> None:
        for request in self._requests:
            request.cancel()

    def _send_due(self) -> None:
        due = [reader for reader in self._due if reader in self.readers]
        self._due = []
        self._timer = None
        self._next_s = time.monotonic() + _INTERVAL_S
        for start in range(0, len(due), MAX_LIST):
            request = asyncio.create_task(self._poll(due[start : start + MAX_LIST]), name="wsaios-read-texts")
            self._requests.add(request)
            request.add_done_callback(self._requests.discard)

    async def _poll(self, readers: list[_Reader]) -> None:
        try:
            pages = await self._read([reader.cursor for reader in readers])
        except Exception as error:  # noqa: BLE001  # each reader raises it
            for reader in readers:
                reader.fail(error)
            return
        for reader, page in zip(readers, pages, strict=True):
            reader.put(page or TextPage(reader.cursor))
            if page is None or not page.state:
                self.schedule(reader)

    async def _read(self, cursors: list[TextCursor]) -> list[TextPage | None]:
        give_up_s = time.monotonic() + _MAX_OUTAGE_S
        while True:
            try:
                # All idle requests end at the same moment, so that their readers share the next one.
                return await self._send(ReadTexts(cursors, _WAIT_S - time.monotonic() % _WAIT_S))
            except (NoOwner, LedgerOwned, LedgerUnavailable) as error:
                is_missing = isinstance(error, LedgerUnavailable) and error.unmade
                if is_missing or time.monotonic() > give_up_s:
                    raise
            await asyncio.sleep(_RETRY_S)


class TextReaders:
    """The readers of one client or scheduler, on any event loop."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._pollers: dict[asyncio.AbstractEventLoop, _Poller] = {}

    async def pages(self, task: int) -> AsyncGenerator[TextPage, None]:
        """Yield a task's text from its beginning until the task ends, and an empty page at least every few seconds.

        Raises:
            UnknownTask: no task has this id.
            NoOwner, LedgerUnavailable: the scheduler or its database has been away for a minute.
        """
        loop = asyncio.get_running_loop()
        poller = self._pollers.setdefault(loop, _Poller(self._send))
        reader = _Reader(task)
        poller.readers.add(reader)
        poller.schedule(reader)
        try:
            while not (page := await reader.take()).state:
                yield page
        finally:
            poller.readers.remove(reader)
            if not poller.readers:
                self._pollers.pop(loop).stop()
        yield page

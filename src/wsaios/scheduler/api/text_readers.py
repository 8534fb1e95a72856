"""Follow the live text of many tasks with shared requests, which are answered as soon as there is new text."""

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from secrets import randbits
from typing import Final

from wsaios.kernel.errors import LedgerOwned, LedgerUnavailable, NoOwner, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.live_text import UNKNOWN_TASK, TextCursor, TextPage, UnreadText, gap_s
from wsaios.scheduler.requests import MAX_LIST, ReadTexts

Send = Callable[[ReadTexts], Awaitable[list[TextPage | None]]]
_WAIT_S: Final = 5.0
_IDLE_S: Final = 1.0
_MAX_OUTAGE_S: Final = 60.0
_RETRY_S: Final = 0.25


class _Reader:
    """What one reader has not taken yet."""

    def __init__(self, task: int, revision: int | None) -> None:
        # No leader has this id. It keeps a transport that reads ahead from taking this reader for one that has left.
        self.unread = UnreadText(TextCursor(task, leader=randbits(48), revision=revision))
        self._error: Exception | None = None
        self._answered = asyncio.Event()
        self._answered_s = time.monotonic()

    def put(self, page: TextPage | None, now_s: float) -> None:
        if page is not None:
            self.unread.add(page)
        elif now_s - self._answered_s < _IDLE_S:
            return
        self._answered_s = now_s
        self._answered.set()

    def fail(self, error: Exception) -> None:
        self._error = error
        self._answered.set()

    async def take(self) -> TextPage:
        await self._answered.wait()
        self._answered.clear()
        if self._error is not None:
            raise self._error
        page = self.unread.take()
        if page.state == UNKNOWN_TASK:
            raise UnknownTask(encode(page.cursor.task))
        return page


class _Poller:
    """Sends one request for all the readers of an event loop that have none in progress."""

    def __init__(self, send: Send, min_gap_s: float) -> None:
        self.readers: set[_Reader] = set()
        self._send = send
        self._min_gap_s = min_gap_s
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
        # Half of the writers' gap, so that a request is usually waiting when their next report comes.
        self._next_s = time.monotonic() + max(self._min_gap_s, gap_s(len(self.readers)) / 2)
        for start in range(0, len(due), MAX_LIST):
            request = asyncio.create_task(self._poll(due[start : start + MAX_LIST]), name="wsaios-read-texts")
            self._requests.add(request)
            request.add_done_callback(self._requests.discard)

    async def _poll(self, readers: list[_Reader]) -> None:
        try:
            pages = await self._read([reader.unread.cursor for reader in readers])
        except Exception as error:  # noqa: BLE001  # each reader raises it
            for reader in readers:
                reader.fail(error)
            return
        now_s = time.monotonic()
        for reader, page in zip(readers, pages, strict=True):
            reader.put(page, now_s)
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
    """The readers of one client or scheduler, on any event loop. Its requests are at least `min_gap_s` apart."""

    def __init__(self, send: Send, min_gap_s: float = 0.0) -> None:
        self._send = send
        self._min_gap_s = min_gap_s
        self._pollers: dict[asyncio.AbstractEventLoop, _Poller] = {}

    async def pages(self, task: int, *, follows_turn: bool = False) -> AsyncGenerator[TextPage]:
        """Yield a task's text from its beginning until the task ends, and an empty page at least every few seconds.

        With `follows_turn`, a page's ``cursor.revision`` differs from the last one whenever the turn has changed. The
        pages then also have the model's reasoning, in parts whose names end with `REASONING`.

        Raises:
            UnknownTask: no task has this id.
            NoOwner, LedgerUnavailable: the scheduler or its database has been away for a minute.
        """
        loop = asyncio.get_running_loop()
        poller = self._pollers.setdefault(loop, _Poller(self._send, self._min_gap_s))
        reader = _Reader(task, 0 if follows_turn else None)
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

"""A client's end of pushed live text: answer `ReadTexts` requests from what the leader has sent ahead.

A request through the tables takes several queries and milliseconds. So one such request, a *subscription*, stays open
for some seconds, while the leader pushes each next page. A page counts only if every push before it has arrived.
Otherwise the subscription ends, and the reader's next request subscribes again from the reader's own cursor.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import cached_property, partial
from itertools import count
from secrets import token_bytes
from typing import Final

from wsaios.kernel.tasks.live_text import TextCursor, TextPage, UnreadText
from wsaios.scheduler.api.text_readers import Send
from wsaios.scheduler.requests import MAX_LIST, ReadTexts
from wsaios.transport.postgres.notify import Notifier
from wsaios.transport.postgres.text_pushes import PAGES, Channel, Fragment

Listen = Callable[[str, Callable[[str], None], Callable[[], None]], Awaitable[None]]
"""Has the signature of `SharedConnection.receive`."""
_SUBSCRIPTION_S: Final = 10.0
_FIRST_SUBSCRIPTION_S: Final = 1.0
"""Until a push has arrived, subscriptions are short, because a proxy may drop notifications."""
_KEPT_S: Final = 1.0
"""How long a reader has to fetch the last pages of a subscription."""


@dataclass(slots=True, eq=False)
class _Stream:
    """One cursor of a subscription.

    Attributes:
        taken: The cursor that its reader has.
        wake: Set while a request of that reader is in progress.
    """

    taken: TextCursor
    unread: UnreadText
    wake: Callable[[], None] | None = None
    is_open: bool = True
    error: Exception | None = None

    def has_news(self) -> bool:
        return self.unread.cursor is not self.taken

    def add(self, page: TextPage) -> None:
        self.unread.add(page)
        if self.wake is not None:
            self.wake()

    def take(self) -> TextPage | None:
        if not self.has_news():
            return None
        self.taken = self.unread.cursor
        return self.unread.take()

    def end(self) -> None:
        self.is_open = False
        if self.wake is not None:
            self.wake()


@dataclass(slots=True)
class _Subscription:
    streams: list[_Stream]
    task: asyncio.Task[None]
    sender: int = 0
    fragment_count: int = 0
    partial_push: bytearray = field(default_factory=bytearray)

    def receive(self, fragment: Fragment) -> None:
        if fragment.index != self.fragment_count or (fragment.index and fragment.sender != self.sender):
            self.task.cancel()
            return
        self.sender = fragment.sender
        self.fragment_count += 1
        self.partial_push += fragment.data
        if fragment.is_last:
            for place, page in PAGES.decode(self.partial_push).items():
                stream = self.streams[place]
                before = stream.unread.cursor
                positions = before.positions | page.cursor.positions
                after = TextCursor(before.task, positions, page.cursor.leader, page.cursor.revision)
                stream.add(TextPage(after, page.pieces, page.state, page.written))
            self.partial_push.clear()


class TextReceiver:
    """Keeps the subscriptions of one client."""

    def __init__(self, listen: Listen, send: Send) -> None:
        self._listen = listen
        self._send = send
        self._streams: dict[int, list[_Stream]] = {}
        self._new_streams: list[_Stream] = []
        self._subscriber = Notifier(self._subscribe_new_streams)
        self._subscriptions: dict[int, _Subscription] = {}
        self._numbers = count()
        self._has_had_push = False

    @cached_property
    def _channel(self) -> Channel:
        return Channel(token_bytes(32))

    async def read(self, request: ReadTexts) -> list[TextPage | None]:
        """Answer a request as the leader would, or raise its error. A wait lasts until its subscription ends."""
        if request.wait_s <= 0 or len(request.cursors) > MAX_LIST or not request.cursors:
            return await self._send(ReadTexts(request.cursors, 0))
        changed = asyncio.Event()
        streams = [self._claim(cursor, changed.set) for cursor in request.cursors]
        try:
            if not any(stream.has_news() for stream in streams):
                await changed.wait()
        finally:
            for stream in streams:
                stream.wake = None
        pages = [stream.take() for stream in streams]
        if not any(pages) and (errors := [stream.error for stream in streams if stream.error is not None]):
            raise errors[0]
        return pages

    async def close(self) -> None:
        """End all subscriptions, and the requests that wait for them."""
        await self._subscriber.close()
        tasks = [subscription.task for subscription in self._subscriptions.values()]
        self._end_subscriptions()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _claim(self, cursor: TextCursor, wake: Callable[[], None]) -> _Stream:
        streams = self._streams.setdefault(cursor.task, [])
        for stream in streams:
            if stream.wake is None and stream.taken == cursor and (stream.is_open or stream.has_news()):
                stream.wake = wake
                return stream
        stream = _Stream(cursor, UnreadText(cursor), wake)
        streams.append(stream)
        self._new_streams.append(stream)
        self._subscriber.notify()
        return stream

    async def _subscribe_new_streams(self) -> None:
        while streams := self._new_streams[:MAX_LIST]:
            del self._new_streams[:MAX_LIST]
            number = next(self._numbers)
            task = asyncio.create_task(self._subscribe(number, streams), name="wsaios-text-subscription")
            task.add_done_callback(partial(self._on_end, number))
            self._subscriptions[number] = _Subscription(streams, task)

    async def _subscribe(self, number: int, streams: list[_Stream]) -> None:
        cursors = [stream.taken for stream in streams]
        length_s = _SUBSCRIPTION_S if self._has_had_push else _FIRST_SUBSCRIPTION_S
        # All subscriptions end at the same moment, so that their streams share the next one.
        wait_s = length_s - time.monotonic() % length_s
        try:
            await self._listen(self._channel.name, self._receive, self._end_subscriptions)
            pages = await self._send(ReadTexts(cursors, wait_s, self._channel.key, number))
        except Exception as error:  # noqa: BLE001  # each reader raises it
            for stream in streams:
                stream.error = error
            return
        # The answer follows the request's cursors, so it is of use only where nothing was pushed.
        for stream, cursor, page in zip(streams, cursors, pages, strict=True):
            if page is not None and stream.unread.cursor is cursor:
                stream.add(page)

    def _on_end(self, number: int, task: asyncio.Task[None]) -> None:
        streams = self._subscriptions.pop(number).streams
        for stream in streams:
            stream.end()
        task.get_loop().call_later(_KEPT_S, self._forget, streams)

    def _forget(self, streams: list[_Stream]) -> None:
        for stream in streams:
            task = stream.taken.task
            self._streams[task].remove(stream)
            if not self._streams[task]:
                del self._streams[task]

    def _receive(self, payload: str) -> None:
        fragment = self._channel.decode(payload)
        if fragment is None:
            return
        self._has_had_push = True
        subscription = self._subscriptions.get(fragment.request)
        if subscription is not None and not subscription.task.done():
            subscription.receive(fragment)

    def _end_subscriptions(self) -> None:
        for subscription in self._subscriptions.values():
            subscription.task.cancel()

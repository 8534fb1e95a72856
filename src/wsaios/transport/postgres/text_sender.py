"""The leader's end of pushed live text: while a `ReadTexts` request is open, send its pages with NOTIFY."""

import asyncio
from contextlib import aclosing
from itertools import count
from secrets import randbits
from typing import Final

import msgspec

from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.tasks.live_text import TextCursor, TextPage
from wsaios.ledger.postgres.connection import SharedConnection
from wsaios.scheduler.requests import ReadTexts
from wsaios.scheduler.service.calls.live_texts import LiveTextService
from wsaios.transport.postgres.notify import Notifier
from wsaios.transport.postgres.text_pushes import Channel, Fragment, split

_GAP_S: Final = 0.008
"""The least time between two statements, however many clients read, because NOTIFY takes a server-wide lock."""
_REQUEST_BYTES: Final = 1 << 20
"""The most that is pushed for one request. PostgreSQL has to keep it for a client that has stopped reading."""


class TextSender:
    """Pushes the text of all requests in shared statements."""

    def __init__(self, texts: LiveTextService, link: SharedConnection) -> None:
        self._texts = texts
        self._link = link
        self._notifier = Notifier(self._send, _GAP_S)
        self._channels: list[str] = []
        self._payloads: list[str] = []
        self._pushing: set[asyncio.Task[None]] = set()

    async def push(self, request: ReadTexts) -> None:
        """Push pages until the request's time or its bytes are used up, its tasks have ended, or a push has failed."""
        pushing = asyncio.create_task(self._push_pages(request), name="wsaios-push-texts")
        self._pushing.add(pushing)
        pushing.add_done_callback(self._pushing.remove)
        await asyncio.wait((pushing,))
        if not pushing.cancelled():
            pushing.result()

    def interrupt(self) -> None:
        """End the pushes of all open requests, so that these are answered and their clients ask again."""
        for pushing in self._pushing:
            pushing.cancel()

    async def close(self) -> None:
        """Send what is queued, and stop."""
        await self._notifier.close()

    async def _push_pages(self, request: ReadTexts) -> None:
        channel = Channel(request.push_key)
        sender = randbits(48)
        indexes = count()
        cursors = list(request.cursors)
        room_bytes = _REQUEST_BYTES
        async with aclosing(self._texts.follow(request)) as updates:
            async for pages in updates:
                push = msgspec.msgpack.encode({place: _changes(cursors[place], page) for place, page in pages.items()})
                room_bytes -= len(push)
                if room_bytes < 0:
                    return
                for place, page in pages.items():
                    cursors[place] = page.cursor
                shares = split(push)
                for number, data in enumerate(shares, start=1):
                    fragment = Fragment(request.push_number, sender, next(indexes), number == len(shares), data)
                    self._channels.append(channel.name)
                    self._payloads.append(channel.encode(fragment))
                self._notifier.notify()

    async def _send(self) -> None:
        channels = self._channels
        payloads = self._payloads
        self._channels = []
        self._payloads = []
        try:
            await self._link.rows("notify_each", channels=channels, payloads=payloads)
        except WsaiosError:
            self.interrupt()


def _changes(before: TextCursor, page: TextPage) -> TextPage:
    after = page.cursor
    moved = {name: position for name, position in after.positions.items() if before.positions.get(name) != position}
    return TextPage(TextCursor(0, moved, after.leader, after.revision), page.pieces, page.state, page.written)

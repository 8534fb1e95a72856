"""When the readers of live text send their shared requests, and when they are woken."""

import asyncio
import time
from contextlib import aclosing

from wsaios import AsyncClient
from wsaios.kernel.tasks.live_text import TextPage, TextPiece, gap_s
from wsaios.scheduler.api import text_readers
from wsaios.scheduler.api.text_readers import TextReaders


def test_the_gap_between_reports_grows_with_the_streams():
    assert [gap_s(streams) for streams in (1, 25, 100, 250, 10_000)] == [0.01, 0.01, 0.04, 0.1, 0.1]


async def test_a_quiet_reader_gets_empty_pages_while_another_gets_text(monkeypatch):
    async def send(request):
        return [TextPage(cursor, [TextPiece("", "a")]) if cursor.task == 1 else None for cursor in request.cursors]

    monkeypatch.setattr(text_readers, "_IDLE_S", 0.02)
    readers = TextReaders(send)
    async with aclosing(readers.pages(1)) as busy, aclosing(readers.pages(2)) as quiet:
        pages = await asyncio.gather(anext(busy), anext(quiet))
    assert [bool(page.pieces) for page in pages] == [True, False]


async def test_a_client_of_a_service_spares_its_request_limit(monkeypatch):
    sent_s = []

    async def send(_, request):
        sent_s.append(time.monotonic())
        return [TextPage(request.cursors[0], state="succeeded" if len(sent_s) == 3 else "")]

    monkeypatch.setattr(AsyncClient, "_send", send)
    client = AsyncClient("http://127.0.0.1:1", api_key="unused")
    assert [piece async for piece in client.stream("task_0000000000001")] == []
    await client.aclose()
    assert sent_s[2] - sent_s[0] >= 0.1

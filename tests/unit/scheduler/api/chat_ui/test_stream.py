"""When a stream reads its turn again."""

from types import SimpleNamespace

import msgspec
import pytest

from tests.unit.kernel.chats.turns import START
from wsaios.kernel.chats.turns import ChatTurn, TurnPage
from wsaios.kernel.ids import encode
from wsaios.kernel.reports.views import Why
from wsaios.kernel.tasks.live_text import TextCursor, TextPage, TextPiece
from wsaios.scheduler.api.chat_ui.chunks import BrowserMessage
from wsaios.scheduler.api.chat_ui.stream import turn_events
from wsaios.scheduler.api.chat_ui.view import View
from wsaios.scheduler.api.chats import ChatAddress

CURSOR = TextCursor(7, revision=1)
PAGES = {
    "quiet": TextPage(CURSOR),
    "text": TextPage(CURSOR, [TextPiece("step", "word")]),
    "change": TextPage(TextCursor(7, revision=2)),
    "end": TextPage(CURSOR, state="succeeded"),
}


@pytest.mark.parametrize(
    "is_waiting, expected",
    [
        (False, "read text read text text quiet read quiet quiet text quiet read change read"),
        (False, "read quiet read quiet read quiet end read"),
        (True, "read quiet read text read quiet read quiet"),
    ],
)
async def test_a_turn_is_read_after_a_change_and_once_it_has_gone_quiet(is_waiting, expected):
    events = []
    turn = ChatTurn(encode(7), "Hi", [], START, waiting=Why("", "queued", "limit", "", START) if is_waiting else None)

    async def ask(request):
        events.append("read")
        return msgspec.json.encode(TurnPage([turn], None))

    async def pages(task, *, follows_turn):
        for name in expected.replace("read", "").split():
            events.append(name)
            yield PAGES[name]

    chat = ChatAddress(ask, SimpleNamespace(pages=pages), "", "T-1", "", {})
    async for _ in turn_events(chat, 7, View(), BrowserMessage(), {}):
        pass

    assert " ".join(events) == expected

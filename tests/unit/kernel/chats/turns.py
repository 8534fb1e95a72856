"""Stored turns for tests that need no scheduler."""

from datetime import UTC, datetime

from wsaios.kernel.chats.stored import RefusalNote, StoredTurn
from wsaios.kernel.chats.turns import ChatFile

START = datetime(2027, 1, 1, tzinfo=UTC)
PHOTO = ChatFile("a.png", "image/png", 10, "0" * 64)
TOO_LONG = RefusalNote(keeps_chars=1000)
FILTERED = RefusalNote(keeps_chars=0)


def turn(task="a", state="succeeded", files=(), text="Hi", **fields):
    return StoredTurn(task, text, list(files), START, state=state, **fields)

"""Which pushes a client accepts, with a scripted leader."""

import asyncio

import msgspec
import pytest

from wsaios.kernel.tasks.live_text import TextCursor, TextPage, TextPiece
from wsaios.scheduler.requests import ReadTexts
from wsaios.transport.postgres.text_pushes import Channel, Fragment
from wsaios.transport.postgres.text_receiver import TextReceiver

REQUEST = ReadTexts([TextCursor(1)], 5)


def page_of(text):
    return TextPage(TextCursor(1), [TextPiece("", text)])


class Leader:
    def __init__(self):
        self.receiver = TextReceiver(self._listen, self._send)
        self.asked = asyncio.Event()
        self.answer = asyncio.get_running_loop().create_future()

    async def _listen(self, _channel, on_payload, _on_end):
        self._on_payload = on_payload

    async def _send(self, request):
        self._request = request
        self.asked.set()
        return await self.answer

    def push(self, text, index=0, sender=1):
        data = msgspec.msgpack.encode({0: page_of(text)})
        fragment = Fragment(self._request.push_number, sender, index, is_last=True, data=data)
        self._on_payload(Channel(self._request.push_key).encode(fragment))


@pytest.fixture
async def leader():
    leader = Leader()
    yield leader
    await leader.receiver.close()


@pytest.fixture
async def reading(leader):
    reading = asyncio.create_task(leader.receiver.read(REQUEST))
    await leader.asked.wait()
    return reading


@pytest.mark.parametrize("index, sender, shown", [(1, 1, "ab"), (0, 1, "a"), (2, 1, "a"), (1, 2, "a")])
async def test_a_push_counts_only_after_the_one_before_it_from_the_same_leader(leader, reading, index, sender, shown):
    leader.push("a")
    leader.push("b", index, sender)
    assert await reading == [page_of(shown)]


async def test_a_push_that_comes_after_the_answer_is_ignored(leader, reading):
    leader.answer.set_result([page_of("a")])
    await asyncio.sleep(0)
    leader.push("a")
    assert await reading == [page_of("a")]
    leader.push("a")


async def test_closing_does_not_wait_for_the_leader(leader, reading):
    await leader.receiver.close()
    assert await reading == [None]

"""Which text a reader gets when attempts, replays and stored answers overlap."""

import asyncio

import pytest

from tests.integration.sdk.live_text.screen import Screen
from wsaios import AsyncClient, Context, errors
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.engine import ProgressReport
from wsaios.kernel.tasks.live_text import TextCursor, TextPiece
from wsaios.scheduler.requests import ReadTexts


@pytest.fixture
def texts(scheduler):
    return scheduler._wiring.service.live_texts  # noqa: SLF001  # reports and timers can't be delayed in any other way


async def current_text(texts, task):
    (page,) = await texts.read(ReadTexts([TextCursor(decode(task.id))], 0))
    return [] if page is None else [piece.text for piece in page.pieces]


async def test_late_text_of_an_earlier_attempt_is_dropped(scheduler, texts):
    task = await scheduler.submit("ask", delay_s=3600)
    number = decode(task.id)

    for fence, piece in [(3, TextPiece("", "new", restart=True)), (2, TextPiece("", " old"))]:
        texts.write(ProgressReport(number, fence, text=[piece], shown_on=number))

    assert await current_text(texts, task) == ["new"]


async def test_a_replay_keeps_its_text_when_that_of_the_failed_task_expires(scheduler, texts):
    starts = []

    @scheduler.handler(max_attempts=1)
    async def fails_once(context: Context):
        starts.append(context.attempt)
        context.write(f"start {len(starts)}")
        if len(starts) == 1:
            raise RuntimeError("once")
        await asyncio.Event().wait()

    task = await scheduler.submit("fails_once")
    with pytest.raises(errors.TaskFailed):
        await task.result()
    await scheduler.replay(task.id)
    await Screen().read(task.stream(), until={"": "start 2"})

    texts._free_unless_replayed(decode(task.id))  # noqa: SLF001  # as its timer does

    assert await current_text(texts, task) == ["start 2"]
    await task.cancel()


async def test_stored_answers_come_in_the_order_of_their_calls(scheduler, provider):
    provider.answer_with(["one"], ["two"])

    @scheduler.handler()
    async def outline_then_essay(context: Context):
        for name in ("outline", "essay"):
            await context.call(name, "model/chat", {"prompt": name}, stream=True)

    task = await scheduler.submit("outline_then_essay")
    await task.result()
    await scheduler.stop()

    async with AsyncClient(scheduler.url) as client:
        assert [piece.name async for piece in client.stream(task.id)] == ["outline", "essay"]

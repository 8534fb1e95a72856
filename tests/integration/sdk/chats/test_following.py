"""A reader who follows a turn learns of each change, without polling."""

import asyncio

from tests.acceptance.model_service import USAGE, delta, events
from tests.integration.sdk.chats import shop
from tests.integration.sdk.chats.agent_loop import chat_with, script
from tests.polling import TIMEOUT_S, eventually
from wsaios.kernel.ids import decode
from wsaios.kernel.tasks.live_text import REASONING, TextCursor
from wsaios.scheduler.requests import ReadTexts


async def next_page(scheduler, cursor, wait_s=TIMEOUT_S):
    (page,) = await scheduler._send(ReadTexts([cursor], wait_s))  # noqa: SLF001
    return page


async def test_a_call_wakes_only_those_who_follow_the_turn(scheduler):
    chat = scheduler.chat("obey", "T-1")
    task = decode((await chat.send("ship Oslo\nrefund 5")).id)
    await eventually(lambda: shop.effects)
    cursor = (await next_page(scheduler, TextCursor(task, revision=0))).cursor
    assert cursor.revision
    assert await next_page(scheduler, cursor, wait_s=0) is None

    waiting = asyncio.create_task(next_page(scheduler, cursor))
    shop.may_finish.set()
    assert (await waiting).cursor.revision > cursor.revision
    assert (await chat.turns())[0].calls[0].state == "succeeded"
    # The change is still reported to a reader who was between two requests.
    assert await next_page(scheduler, cursor, wait_s=0) is not None
    assert await next_page(scheduler, TextCursor(task, cursor.positions, cursor.leader), wait_s=0) is None


async def test_only_those_who_follow_a_turn_get_its_reasoning(scheduler, service):
    thoughts = [{"choices": [{"index": 0, "delta": {"reasoning_content": text}}]} for text in ("H", "m")]
    end = {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}], "usage": USAGE}
    script(service, events(*thoughts, delta("Yes"), end, "[DONE]"))
    chat = chat_with(scheduler)
    task = await chat.send("Well?")
    await task.result(TIMEOUT_S)

    reasoning, _ = (await chat.turns())[0].parts
    followed = await next_page(scheduler, TextCursor(decode(task.id), revision=0))
    texts = {piece.name: piece.text for piece in followed.pieces}
    assert texts == {reasoning.step + REASONING: "Hm", reasoning.step: "Yes"}
    assert [piece.text async for piece in task.stream()] == ["Yes"]

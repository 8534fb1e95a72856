"""The transcripts of ordinary durable functions, and their pages."""

import asyncio
from contextlib import suppress

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import start, user
from tests.integration.sdk.transcripts.helpers import outline, said, transcript_of
from tests.polling import eventually
from wsaios import Context, errors
from wsaios.clients import durable, step
from wsaios.kernel.functions.transcript import decode_page
from wsaios.kernel.ids import decode
from wsaios.scheduler.requests import TaskTranscript
from wsaios.scheduler.service.transcripts import reader
from wsaios.sdk.embedded.scheduler import view_of


async def page_of(scheduler, task, **options):
    return decode_page(await view_of(scheduler).ask(TaskTranscript(decode(task.id), **options)))


async def echo(value):
    return value


async def reverse(text: str) -> str:
    return text[::-1]


async def test_steps_keep_their_kinds_and_children_are_linked(scheduler):
    async def handler(context: Context):
        await context.step("job__start", echo, 1)
        await context.sleep("nap", 0)
        await context.call("one", "reverse", {"text": "ab"})
        await context.call_many("many", "reverse", [{"text": f"a{number}"} for number in range(21)])
        with suppress(TimeoutError):
            await context.wait_for("mail", timeout_s=0)
        with suppress(TimeoutError):
            await context.wait_for("review", timeout_s=0, show="Is this right?")

    scheduler.add_handler("reverse", reverse)
    entries = await transcript_of(scheduler, handler)
    assert outline(entries) == [
        ("step", "job__start", "succeeded"),
        ("sleep", "nap", "succeeded"),
        ("call", "one", "succeeded"),
        ("call_many", "many", "succeeded"),
        ("wait_for", "mail", "failed"),
        ("approval", "review", "failed"),
    ]
    one, many = entries[2:4]
    assert (one.handler, one.result, await scheduler.result(one.child)) == ("reverse", "ba", "ba")
    assert (many.handler, many.rows, len(many.row_tasks)) == ("reverse", 21, 20)
    assert await scheduler.result(many.row_tasks[1]) == "1a"
    assert await scheduler.task_transcript(one.child) == []


async def test_a_step_that_the_function_gave_up_is_cancelled(scheduler):
    async def handler(context: Context):
        entered = asyncio.Event()

        async def hang():
            entered.set()
            await asyncio.Event().wait()

        slow = asyncio.create_task(context.step("slow", hang))
        await entered.wait()
        slow.cancel()
        await asyncio.wait([slow])
        await context.step("next", echo, 1)

    assert ("step", "slow", "cancelled") in outline(await transcript_of(scheduler, handler))


async def test_a_marked_tool_that_has_ended_is_one_entry(scheduler):
    async def handler(context: Context):
        with durable(context):
            await step(reverse)("ab")

    task = await start(scheduler, handler)
    await task.result(LIMIT_S)
    assert outline((await page_of(scheduler, task)).items) == [("tool", "reverse", "succeeded")]


async def test_a_models_declared_system_text_is_shown_where_it_applies(scheduler, service):
    async def handler(context: Context):
        await context.call("plain", "model/terse", {"prompt": "Peru"})
        await context.call("own", "model/terse", {"prompt": "Peru", "system": "Be kind"})
        await context.call("none", "model/terse", {"prompt": "Peru", "system": None})
        for messages in (user("Peru"), [{"role": "system", "content": "Be loud"}, *user("Peru")]):
            await context.call("whole", "model/terse", {"url": "/v1/chat/completions", "body": {"messages": messages}})

    scheduler.add_model("terse", system="Be brief")
    entries = await transcript_of(scheduler, handler)
    sent = [
        [f"{message['role']}: {message['content']}" for message in got.body["messages"]] for got in service.requests
    ]
    assert [said(entry)[:-1] for entry in entries] == sent
    assert sent[0] == ["system: Be brief", "user: Peru"]


async def test_the_output_of_a_chain_is_its_models_and_the_result_its_last_handlers(scheduler):
    async def handler(context: Context):
        await context.call("ask", "model/chat", {"prompt": "Peru"}, then=["reverse", "shout"])

    async def shout(text: str) -> str:
        return text.upper()

    scheduler.add_handler("reverse", reverse)
    scheduler.add_handler("shout", shout)
    [entry] = await transcript_of(scheduler, handler)
    assert (entry.model, said(entry), entry.result) == ("chat", ["user: Peru", "assistant: Lima"], "AMIL")


async def test_each_stage_of_a_task_has_its_own_ids(scheduler):
    async def stage(context: Context, value: int = 0):
        return await context.step("add", echo, value + 1)

    scheduler.add_handler("first", stage)
    scheduler.add_handler("second", stage)
    task = await scheduler.submit("first", then=["second"])
    await task.result(LIMIT_S)
    assert [(entry.id, entry.result) for entry in await task.transcript()] == [("add (stage -1)", 1), ("add", 2)]


async def test_what_a_request_drops_or_changes_is_reported(scheduler):
    def turn(text):
        return [*user(text), {"role": "assistant", "content": text.upper()}]

    def system(text):
        return {"role": "system", "content": text}

    async def handler(context: Context):
        await context.call("ask", "model/chat", {"messages": [system("1"), *user("a")], "params": {"seed": 1}})
        await context.call("ask", "model/chat", {"messages": [system("2"), *turn("a"), *user("b")]})
        await context.call("ask", "model/chat", {"messages": [*turn("b"), *user("c")]})
        edited = {"role": "assistant", "content": "edited"}
        await context.call("ask", "model/chat", {"messages": [*turn("b"), *user("c"), edited, *user("d")]})

    _, changed, shortened, edited = await transcript_of(scheduler, handler)
    assert (said(changed), changed.dropped) == (["system: 2", "user: b", "assistant: B"], 0)
    assert changed.settings == {"params": None}
    assert (said(shortened), shortened.dropped) == (["user: c", "assistant: C"], 3)
    assert (said(edited), edited.continues) == (["assistant: edited", "user: d", "assistant: D"], "ask#3")


async def test_large_results_are_spread_over_pages_and_none_is_left_out(scheduler, monkeypatch):
    async def handler(context: Context):
        for number in range(5):
            await context.step("load", echo, str(number) * 1000)

    monkeypatch.setattr(reader, "_PAGE_BYTES", 2000)
    monkeypatch.setattr(reader, "_SCAN_RECORDS", 2)
    task = await start(scheduler, handler)
    await task.result(LIMIT_S)
    page = await page_of(scheduler, task)
    assert (len(page.items), page.total, page.finished) == (2, 5, True)
    assert [entry.result for entry in await task.transcript()] == [str(number) * 1000 for number in range(5)]


async def test_later_pages_read_the_steps_again_only_if_their_snapshot_is_gone(scheduler, monkeypatch):
    async def handler(context: Context):
        for number in range(5):
            await context.step("load", echo, str(number) * 1000)

    outlines = []
    read = reader.outline
    monkeypatch.setattr(reader, "_PAGE_BYTES", 2000)
    monkeypatch.setattr(reader, "outline", lambda records: outlines.append(records) or read(records))
    task = await start(scheduler, handler)
    await task.result(LIMIT_S)
    entries = await task.transcript()
    assert (len(entries), len(outlines)) == (5, 1)
    cursor = (await page_of(scheduler, task)).next
    pages = [await page_of(scheduler, task, cursor=cursor) for _ in range(2)]
    assert ([page.items for page in pages], len(outlines)) == ([entries[2:4]] * 2, 3)


async def test_an_attachment_in_a_steps_result_is_only_described(scheduler):
    upload = {"type": "input_file", "filename": "a.pdf", "file_data": "data:application/pdf;base64,AAAA"}
    product = {"image_url": "https://shop.example/lamp.png?size=2"}

    async def handler(context: Context):
        await context.step("load", echo, [upload, product])

    task = await start(scheduler, handler)
    await task.result(LIMIT_S)
    described = {"type": "blob", "modality": "document", "mime_type": "application/pdf", "bytes": 3}
    assert (await task.transcript())[0].result == [upload | {"file_data": described}, product]
    assert (await task.steps())[0].result == [upload, product]


async def test_following_a_task_returns_only_what_is_open_or_has_changed(scheduler):
    async def handler(context: Context):
        await context.step("old", echo, 1)
        await context.sleep("latest", 0.001)
        await context.wait_for("go")
        await context.step("new", echo, 2)

    async def names_since(moment):
        page = await page_of(scheduler, task, since_us=int(moment.timestamp() * 1e6))
        return [entry.name for entry in page.items], page.total, page.finished

    task = await start(scheduler, handler)
    await eventually(task.transcript, lambda entries: entries and entries[-1].event == "go")
    as_of = (await page_of(scheduler, task)).as_of
    assert await names_since(as_of) == (["latest", "go"], 3, False)
    await task.signal("go")
    await task.result(LIMIT_S)
    assert await names_since(as_of) == (["latest", "go", "new"], 4, True)


@pytest.mark.parametrize("options", [{"cursor": "zz"}, {"cursor": "00"}, {"limit": 0}, {"limit": 1001}])
async def test_a_bad_page_is_refused(scheduler, options):
    task = await start(scheduler, lambda: None)
    with pytest.raises(errors.InvalidInput, match=next(iter(options))):
        await page_of(scheduler, task, **options)

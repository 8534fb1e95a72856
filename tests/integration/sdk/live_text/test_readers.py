"""``context.write``, its readers and the bounds on memory."""

import asyncio
from contextlib import aclosing

import pytest

from tests.integration.sdk.live_text import app
from tests.integration.sdk.live_text.screen import Screen
from tests.polling import eventually
from wsaios import AsyncClient, Client, Context, LaneSpec, Scheduler, TextPiece, errors
from wsaios.kernel.ids import decode
from wsaios.kernel.tasks.live_text import PART_BYTES, TASK_BYTES, TextCursor
from wsaios.scheduler.requests import ReadTexts
from wsaios.scheduler.service.calls import live_texts


@pytest.mark.parametrize("handler", ["in_coroutine", "in_thread", "in_process"])
async def test_every_lane_delivers_its_text_up_to_the_last_write(scheduler, tmp_path, handler):
    task = await scheduler.submit(handler, {"path": str(tmp_path / "go")})
    leaving = task.stream()
    await Screen().read(leaving, until={"": "first "})
    await leaving.aclose()
    stream = scheduler.stream(task.id)
    screen = await Screen().read(stream, until={"": "first "})
    (tmp_path / "go").touch()
    assert await screen.read(stream) == {"": "first second"}
    assert not any(piece.incomplete for piece in screen.pieces)


async def test_a_retry_replaces_the_text_and_a_failure_ends_the_stream(scheduler):
    @scheduler.handler(max_attempts=2, backoff_initial_s=0.01)
    async def failing(context: Context):
        context.write(f"attempt {context.attempt} \ud800")
        context.write(None)

    task = await scheduler.submit("failing")
    screen = await Screen().read(task.stream())
    assert screen == {"": "attempt 2 ?"}
    assert "must be a string" in (await task.status()).failure.message


async def test_blocking_readers(scheduler, tmp_path):
    task = await scheduler.submit("in_thread", {"path": str(tmp_path)})

    def read():
        with Client(scheduler.url) as client:
            return ["".join(piece.text for piece in reader.stream(task.id)) for reader in (client, scheduler.blocking)]

    assert await asyncio.to_thread(read) == ["first second"] * 2


async def test_a_handler_releases_its_slot_while_it_reads(tmp_path):
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"one": LaneSpec("one", 1)}) as scheduler:
        scheduler.add_handler("write", app.write_halves_async, lane="one")

        @scheduler.handler(lane="one")
        async def read():
            task = await scheduler.submit("write", {"path": str(tmp_path)})
            return dict(await Screen().read(task.stream()))

        assert await (await scheduler.submit("read")).result() == {"": "first second"}


async def test_a_reader_waits_for_a_scheduler_and_needs_none_for_finished_answers(url, provider):
    provider.answer_with(["On ", "the way"])
    async with AsyncClient(url) as client:
        task = await client.submit("ask")
        early = asyncio.create_task(Screen().read(task.stream()))
        with pytest.raises(errors.UnknownTask):
            await Screen().read(client.stream("task_0000000000001"))
        async with app.new_scheduler(url):
            assert await early == {"answer": "On the way"}
        assert await Screen().read(task.stream()) == {"answer": "On the way"}


async def test_a_finished_step_is_shown_while_its_task_waits_under_a_new_leader(url, provider):
    provider.script = lambda prompt: [prompt]
    async with app.new_scheduler(url) as scheduler:
        task = await scheduler.submit("converse", {"topic": "tea", "waits": True})
        await eventually(task.why, lambda why: (why.state, why.waits_for) == ("pending", "event"))
    async with app.new_scheduler(url) as scheduler:
        stream = scheduler.stream(task.id)
        assert (await anext(stream)).text == "tea first"
        await stream.aclose()


async def test_a_task_carries_on_past_its_limit(scheduler):
    @scheduler.handler()
    async def flood(context: Context):
        context.write("x" * 3 * TASK_BYTES)
        return "done"

    task = await scheduler.submit("flood")
    screen = await Screen().read(task.stream())
    assert len(screen[""]) == TASK_BYTES - PART_BYTES
    assert screen.pieces[-1].incomplete
    assert await task.result() == "done"


async def test_a_full_leader_still_ends_with_the_answer_and_frees_it(scheduler, provider, gate, tmp_path, monkeypatch):
    monkeypatch.setattr(live_texts, "LEADER_BYTES", 2 * PART_BYTES + len("first On"))
    monkeypatch.setattr(live_texts, "_KEPT_AFTER_END_S", 0)
    texts = scheduler._wiring.service.live_texts  # noqa: SLF001  # nothing public shows its size
    await scheduler.submit("in_thread", {"path": str(tmp_path / "go")})
    await eventually(lambda: texts.size_bytes)
    provider.answer_with(["On the ", gate, "way"])
    stream = (await scheduler.submit("ask")).stream()
    screen = await Screen().read(stream, until={"answer": "On"})
    assert screen.pieces[-1].incomplete
    gate.set()
    assert await screen.read(stream) == {"answer": "On the way"}
    assert not screen.pieces[-1].incomplete
    (tmp_path / "go").touch()
    await eventually(lambda: texts.size_bytes == 0)


async def test_a_full_leader_drops_the_text_of_waiting_tasks_and_reads_it_from_the_ledger(
    scheduler, provider, gate, monkeypatch
):
    draft = "clause " * 1000
    monkeypatch.setattr(live_texts, "LEADER_BYTES", len(draft) + PART_BYTES)
    texts = scheduler._wiring.service.live_texts  # noqa: SLF001  # a reader can't be held back in any other way
    later = type(gate)()
    provider.answer_with(["clause ", gate, draft.removeprefix("clause ")], ["On the ", later, "way"])
    waiting = await scheduler.submit("converse", {"topic": "tea", "waits": True})
    await Screen().read(waiting.stream(), until={"first": "clause "})
    (behind,) = await texts.read(ReadTexts([TextCursor(decode(waiting.id))], 0))
    gate.set()
    await eventually(waiting.why, lambda why: (why.state, why.waits_for) == ("pending", "event"))

    task = await scheduler.submit("ask")
    await Screen().read(task.stream(), until={"answer": "On the "})
    later.set()
    assert texts.size_bytes < len(draft)
    await Screen().read(waiting.stream(), until={"first": draft})
    (rest,) = await texts.read(ReadTexts([behind.cursor], 0))
    assert behind.pieces[0].text + rest.pieces[0].text == draft


async def test_a_full_leader_drops_a_tasks_own_text_last_and_marks_it_incomplete(scheduler, provider, monkeypatch):
    draft = "clause " * 1000
    monkeypatch.setattr(live_texts, "LEADER_BYTES", TASK_BYTES + len(draft))
    provider.script = lambda _: [draft]

    @scheduler.handler()
    async def propose(context: Context, text: str):
        context.write(text, name="note")
        await context.wait_for("go")

    async def waiting(handler, **arguments):
        task = await scheduler.submit(handler, arguments)
        await eventually(task.why, lambda why: (why.state, why.waits_for) == ("pending", "event"))
        return task

    async def first_piece(task):
        async with aclosing(task.stream()) as pieces:
            return await asyncio.wait_for(anext(pieces), 10)

    note = await waiting("propose", text="Approve?")
    for topic in ("tea", "coffee"):
        await waiting("converse", topic=topic, waits=True)
    assert await first_piece(note) == TextPiece("note", "Approve?", restart=True)
    for _ in range(2):
        await waiting("propose", text=draft)
    assert await first_piece(note) == TextPiece("note", "", restart=True, incomplete=True)

"""What an erasure covers, what it leaves to others, and how one asks for it."""

import asyncio
import threading
from contextlib import closing
from unittest.mock import AsyncMock

import pytest

from tests.integration.scheduler.erasure import contents, shop
from tests.integration.server.access.service import started
from tests.polling import eventually
from wsaios import AsyncClient, Client, Context, Erased, Scheduler
from wsaios.kernel.erasure.erasures import Erasure
from wsaios.kernel.erasure.owners import UNOWNED_ANSWERS
from wsaios.kernel.errors import Forbidden, InvalidInput, NotPossible, UnknownTask
from wsaios.kernel.ids import decode
from wsaios.kernel.storage.blobs import Blob
from wsaios.kernel.storage.openai_records import OPEN_JOBS
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.lock import SERVER_TENANT
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.scheduler import requests
from wsaios.scheduler.service.erasure import scope, service
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.blobs import PART_BYTES
from wsaios.sdk.admin.maintenance import prune

SQLITE = "sqlite:///work.db"


async def test_a_task_goes_with_all_that_it_started_after_its_undo_has_run(url, provider):
    undone = []
    scheduler = shop.build(url)

    @scheduler.handler()
    def release(text: str) -> None:
        undone.append(text)

    @scheduler.handler()
    async def reserve(context: shop.Context, text: str) -> None:
        await context.call("ask", "model/chat", {"prompt": text})
        async with context.on_cancel("undo", "release", {"text": text}):
            await context.wait_for("never")

    async with scheduler:
        erased, kept = [await scheduler.submit("reserve", {"text": word}) for word in ("firstword", "secondword")]
        await asyncio.gather(shop.open_wait(erased), shop.open_wait(kept))
        assert await scheduler.erase(task=erased, dry_run=True) == Erased(tasks=2)
        assert await scheduler.erase(task=erased) == Erased(tasks=3)
        assert undone == ["firstword"]
        assert await contents.places_with(url, "firstword") == set()
        assert {"model_cache", "payload"} <= await contents.places_with(url, "secondword")
        with pytest.raises(UnknownTask):
            await erased.status()


async def test_a_part_of_other_work_is_refused():
    async with shop.build(SQLITE) as scheduler:
        await (await scheduler.submit_many("echo", [{}])).wait()
        await (await scheduler.chat("support", "ticket").send("hello")).result()
        await (await scheduler.run_workflow({"name": "one", "steps": [{"id": "only", "handler": "echo"}]})).result()
        tasks = await scheduler.tasks()
        assert len(tasks) == 4
        for task in tasks:
            with pytest.raises(NotPossible, match=r"a part of|a turn of"):
                await scheduler.erase(task=task.id)


@pytest.mark.parametrize("options", [{}, {"tenant": ""}, {"tenant": "wsaios:server"}, {"tenant": "a", "dry_run": "no"}])
async def test_bad_input_erases_nothing(options):
    async with shop.build(SQLITE) as scheduler:
        await scheduler.submit("echo", tenant="a")
        with pytest.raises(InvalidInput):
            await scheduler.erase(**options)
        assert len(await scheduler.tasks()) == 1


async def test_a_deleted_chat_leaves_no_word_but_a_file_that_another_chat_has(url):
    photo = ("a.png", shop.PNG + b"shared")
    async with shop.build(url) as scheduler:
        chat = await shop.add_chat(scheduler, "ann", "firstword")
        await chat.send("queued", files=[photo])
        other = scheduler.chat("support", "other", tenant="ann")
        await (await other.send("hello", files=[photo])).result()
        assert await chat.delete() == 4
        assert await contents.places_with(url, "firstword") == set()
        (turn,) = await other.turns()
        assert await other.read_file(turn, turn.files[0]) == photo[1]


@pytest.mark.parametrize("uploader", ["anna", "ann"], ids=["another tenant", "another chat"])
async def test_an_identical_file_that_is_being_uploaded_stays(url, uploader):
    blob = Blob.of(shop.PNG + b"x" * PART_BYTES)
    async with shop.build(url) as scheduler, AsyncClient(url) as client:
        chat = client.chat("support", "ticket", tenant="ann")
        await (await chat.send("look", files=[("a.png", blob.data)])).result()
        await client.asked(requests.PutBlob(uploader, blob.name, 0, blob.data[:PART_BYTES]))
        if uploader == "ann":
            await chat.delete()
        else:
            assert (await scheduler.erase(tenant="ann")).files == 1
        assert await client.asked(requests.PutBlob(uploader, blob.name, PART_BYTES, blob.data[PART_BYTES:]))
        assert ("blobs.last_used", f"{uploader}\x1f{blob.name}") in await contents.records(url)


async def test_code_that_still_runs_is_reported_and_erased_later(monkeypatch):
    monkeypatch.setattr(service, "WAIT_S", 0.2)
    running = threading.Event()
    may_end = threading.Event()
    scheduler = shop.build(SQLITE)

    @scheduler.handler()
    def stubborn(text: str) -> str:
        running.set()
        may_end.wait(60)
        return text

    async with scheduler:
        task = await scheduler.submit("stubborn", {"text": "annsword"}, tenant="ann")
        await eventually(running.is_set)
        report = await scheduler.erase(tenant="ann")
        may_end.set()
        assert not report.finished
        assert task.id in report.not_erased[0]
        await eventually(lambda: contents.places_with(SQLITE, "annsword"), lambda places: not places)


async def test_a_client_erases_without_a_scheduler(url):
    async with shop.build(url) as scheduler:
        await shop.add_batches(scheduler, "ann", "annsword")
        await shop.add_triggers(scheduler, "ann", "annsword")

    def erase():
        with Client(url) as client:
            client.submit("echo", {"text": "annsword"}, tenant="ann")
            client.emit("paid", "annsword", tenant="ann")
            client.emit("paid", "bobsword", tenant="bob")
            return client.erase(tenant="ann")

    assert await asyncio.to_thread(erase) == Erased(tasks=8, batches=2, triggers=2)
    assert await contents.places_with(url, "annsword") == set()
    assert "fact event" in await contents.places_with(url, "bobsword")


async def test_only_an_admin_erases_a_tenant_and_the_audit_log_says_so():
    async with started(SQLITE) as served:
        task = await served.a.submit()
        with pytest.raises(Forbidden, match="admin"):
            await served.a.erase(tenant="a")
        assert await served.a.erase(task=task) == Erased(tasks=1)
        await served.a.submit()
        assert await served.user("a", "admin").erase(tenant="a") == Erased(tasks=1)
        assert "audit" in await contents.places_with(SQLITE, '"action":"erase","target":"tenant a"')


async def test_the_report_names_the_answers_that_an_earlier_release_has_cached():
    async with shop.build(SQLITE) as scheduler, AsyncClient(SQLITE) as client:
        in_2100_us = 4_102_444_800_000_000
        await client.asked(requests.PutRecords([RecordChange(UNOWNED_ANSWERS, "model_cache", b"", in_2100_us)]))
        report = await scheduler.erase(tenant="ann")
        assert report.finished
        assert report.not_erased == ["any answers cached before the upgrade to 0.16.0; they expire by 2100-01-01"]


async def test_an_erased_tenant_can_start_afresh_with_the_same_keys_and_prompts(url, provider):
    async with shop.build(url) as scheduler:
        for _ in range(2):
            task = await scheduler.submit("model/chat", {"prompt": "hello"}, tenant="ann", idempotency_key="first")
            await task.result()
            await (await scheduler.submit("echo", tenant="ann", concurrency_key="key", order_key="key")).result()
            assert await scheduler.erase(tenant="ann") == Erased(tasks=2)
        assert len(provider.requests) == 2


async def test_a_client_leaves_an_undo_and_a_goal_to_the_next_scheduler(monkeypatch):
    monkeypatch.setattr(service, "_PATIENCE_WITHOUT_SCHEDULER_S", 0.05)
    async with shop.build(SQLITE) as scheduler, AsyncClient(SQLITE) as client:
        await shop.open_wait(await scheduler.submit("order", {"text": "annsword"}, tenant="ann"))
        await shop.add_goal(client.asked, "ann", "annsword")
    async with AsyncClient(SQLITE) as client:
        report = await client.erase(tenant="ann")
    assert not report.finished
    assert report.not_erased[0].endswith("the next scheduler will finish the erasure")
    async with shop.build(SQLITE):
        await eventually(lambda: contents.places_with(SQLITE, "annsword"), lambda places: not places)


async def test_a_running_batch_and_a_running_workflow_are_stopped_and_erased(url):
    text = {"text": "annsword"}
    async with shop.build(url) as scheduler:
        await scheduler.submit_many("hold", [text] * 2, tenant="ann")
        steps = [{"id": "only", "handler": "hold", "args": text}]
        await scheduler.run_workflow({"name": "holding", "steps": steps}, tenant="ann")
        await eventually(scheduler.tasks, lambda tasks: [task.state for task in tasks] == ["running"] * 3)
        assert await scheduler.erase(tenant="ann") == Erased(tasks=3, batches=1, runs=1)
        assert await contents.places_with(url, "annsword") == set()


async def test_a_deleted_chat_takes_the_cached_answers_of_its_pruned_turns(url):
    scheduler = shop.build(url)

    @scheduler.handler()
    async def delegate(context: shop.Context, chat: str) -> None:
        await context.call("inner", "support_step", {"text": f"{chat}word"})

    @scheduler.handler()
    async def support_step(context: shop.Context, text: str) -> None:
        await context.call("one", "model/chat", {"prompt": text})
        await context.call_many("many", "model/chat", [{"prompt": f"row {text}"}])

    async with scheduler:
        for name in ("first", "second"):
            await (await scheduler.chat("delegate", name).send("Hi")).result()
    await asyncio.to_thread(prune, url, 0)
    async with shop.build(url) as scheduler:
        assert await scheduler.tasks() == []
        assert "model_cache" in await contents.places_with(url, "firstword")
        await scheduler.chat("delegate", "first").delete()
        assert await contents.places_with(url, "firstword") == set()
        assert "model_cache" in await contents.places_with(url, "row secondword")


async def test_the_report_names_a_chat_to_which_an_erased_task_has_sent_a_message():
    scheduler = shop.build(SQLITE)
    chat = scheduler.chat("support", "ticket")

    @scheduler.handler()
    async def forward(text: str) -> None:
        await (await chat.send(text)).result()

    async with scheduler:
        task = await scheduler.submit("forward", {"text": "Hi"})
        await task.result()
        report = await scheduler.erase(task=task)
        assert report.not_erased == ["the messages that it has sent to the chat 'ticket'; delete that chat"]
        assert [turn.text for turn in await chat.turns()] == ["Hi"]


async def test_an_undo_that_takes_a_while_is_not_cancelled(monkeypatch):
    monkeypatch.setattr(service, "WAIT_S", 0.3)
    may_end = asyncio.Event()
    undone = []
    scheduler = shop.build(SQLITE)

    @scheduler.handler()
    async def release(context: shop.Context) -> None:
        await context.call("slowly", "wait_and_release")
        undone.append("all")

    @scheduler.handler()
    async def wait_and_release() -> None:
        undone.append("begun")
        await may_end.wait()

    @scheduler.handler()
    async def reserve(context: shop.Context) -> None:
        async with context.on_cancel("undo", "release"):
            await context.wait_for("never")

    async with scheduler:
        task = await scheduler.submit("reserve", tenant="ann")
        await shop.open_wait(task)
        await scheduler.cancel(task.id)
        await eventually(lambda: undone)
        assert "the undo" in (await scheduler.erase(tenant="ann")).not_erased[0]
        may_end.set()
        await eventually(scheduler.tasks, lambda tasks: not tasks)
    assert undone == ["begun", "all"]


async def test_a_scheduler_that_stops_leaves_no_erasure_running(monkeypatch):
    monkeypatch.setattr(service, "WAIT_S", 0.05)
    monkeypatch.setattr(service.Eraser, "_attempt", lambda *_: asyncio.Event().wait())
    before = asyncio.all_tasks()
    async with shop.build(SQLITE) as scheduler:
        assert not (await scheduler.erase(tenant="ann")).finished
    assert not [task for task in asyncio.all_tasks() - before if "Eraser" in repr(task)]


async def test_descendants_are_found_page_by_page_among_other_tasks(url, monkeypatch):
    monkeypatch.setattr(scope, "PAGE", 3)
    scheduler = Scheduler(url)

    @scheduler.handler()
    async def leaf() -> None:
        pass

    @scheduler.handler()
    async def parent(context: Context) -> None:
        for name in "abc":
            await context.wait_for(name)
            await context.call(f"call {name}", "leaf")

    async with scheduler:
        root = await scheduler.submit("parent")
        for name in "abc":
            others = await scheduler.submit_many("leaf", [{}] * 7)
            await scheduler.wait(others.id)
            await scheduler.signal_task(root.id, name)
        await root.result()
        assert (await scheduler.erase(task=root.id)).tasks == 4
        assert len(await scheduler.tasks(limit=200)) == 21


async def test_the_next_scheduler_rewrites_the_ledger_after_a_client_has_deleted_a_chat():
    async with shop.build(SQLITE) as scheduler:
        await (await scheduler.chat("support", "ticket").send("Hi")).result()
    async with AsyncClient(SQLITE) as client:
        assert await client.chat("support", "ticket").delete() == 1
    assert "erasures" in dict(await contents.records(SQLITE))
    async with shop.build(SQLITE):
        await eventually(lambda: contents.records(SQLITE), lambda records: "erasures" not in dict(records))


async def test_pruning_deletes_only_the_links_to_work_that_is_gone():
    async with shop.build(SQLITE) as scheduler:
        await (await scheduler.chat("support", "ticket").send("Hi")).result()
        waiting = await scheduler.submit("order", {"text": "annsword"})
        await shop.open_wait(waiting)
    await asyncio.to_thread(prune, SQLITE, 0)
    links = [key for collection, key in await contents.records(SQLITE) if collection == "descendants"]
    assert [link.partition("/")[0] for link in links] == [waiting.id] * 3


async def test_an_erasure_waits_for_a_subtask_that_is_still_in_the_intake(postgres, monkeypatch):
    url = str(postgres.fresh())
    async with shop.build(url) as scheduler:
        root = await scheduler.submit("echo")
        await root.result()
    async with AsyncClient(url) as client:
        waiting = await client.submit("echo")
        reads = AsyncReads(PostgresLedger(url).reads(), asyncio.to_thread)
        covered = scope.Scope(scope.Progress(Erasure("default", decode(root.id))), reads, None)
        monkeypatch.setattr(covered, "_linked", AsyncMock(return_value=[1, decode(root.id), decode(waiting.id)]))
        with closing(reads.blocking):
            assert await covered.tasks_in_intake() == [decode(waiting.id)]


async def test_an_erasure_that_fails_is_logged(monkeypatch, capsys):
    monkeypatch.setattr(service.Eraser, "_attempt", AsyncMock(side_effect=RuntimeError("broken")))
    async with shop.build(SQLITE) as scheduler:
        with pytest.raises(RuntimeError, match="broken"):
            await scheduler.erase(tenant="ann")
    assert "an erasure has failed" in capsys.readouterr().err


async def test_an_erasure_waits_for_a_server_that_is_writing_the_tenants_batch(monkeypatch):
    monkeypatch.setattr(service, "WAIT_S", 0.2)
    job = RecordChange(OPEN_JOBS, "ann\x1fbatch_1", b"annsword")
    async with shop.build(SQLITE) as scheduler, AsyncClient(SQLITE) as client:
        await client.asked(requests.PutRecords([job]))
        async with scheduler.lock("batch_1", tenant=SERVER_TENANT):
            await eventually(lambda: scheduler.erase(tenant="ann"), lambda report: "batch_1" in str(report.not_erased))
        await eventually(lambda: contents.places_with(SQLITE, "annsword"), lambda places: not places)


async def test_a_trigger_that_names_no_tenant_goes_with_its_owner():
    async with started(SQLITE) as served:
        for user, name in ((served.a, "anns"), (served.b, "bobs")):
            await user.triggers.on_event("paid", "echo", name=name)
        await served.scheduler.triggers.on_event("paid", "echo", name="ours")

        assert await served.root.erase(tenant="a") == Erased(triggers=1)
        assert await served.root.erase(tenant="default") == Erased(triggers=1)
        assert len(await served.b.triggers.list()) == 1


async def test_a_deleted_chat_warns_of_what_it_leaves_behind(monkeypatch, capsys):
    async with shop.build(SQLITE) as scheduler:
        chat = scheduler.chat("support", "ticket")
        await (await chat.send("Hello")).result()
        monkeypatch.setattr(service.Pruning, "clean_files", AsyncMock(return_value="a reader is in the way"))

        assert await chat.delete() == 1
        assert "a deleted chat has left something behind" in capsys.readouterr().err

"""What `keep_requests` stores, and for how long."""

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.engines.durable.helpers import advance
from tests.integration.sdk.agents.helpers import start, user
from tests.integration.sdk.transcripts.helpers import said, transcript_of
from tests.polling import eventually
from wsaios import Context, Scheduler, Settings, errors
from wsaios.kernel.functions.transcript import REQUESTED, REQUESTS
from wsaios.scheduler.core.durable import kept_requests
from wsaios.scheduler.requests import OverviewOf, ScanRecords
from wsaios.sdk.embedded.scheduler import view_of


async def records(scheduler, collection=REQUESTS):
    return await view_of(scheduler).ask(ScanRecords(collection, "", "", 10_000, descending=False))


async def ask(context: Context):
    await context.call("ask", "model/chat", {"prompt": "Peru " * 1000})


@pytest.mark.parametrize(
    "in_file, in_code, is_kept",
    [("false", None, False), ("true", None, True), ("true", False, False), ("false", True, True)],
)
async def test_the_option_in_code_wins_over_the_file(tmp_path, service, in_file, in_code, is_kept):
    config = tmp_path / "wsaios.toml"
    config.write_text(f"[payloads]\nkeep_requests = {in_file}\n")
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", config=config, keep_requests=in_code) as scheduler:
        scheduler.add_model("chat")
        [entry] = await transcript_of(scheduler, ask)
        assert (bool(await records(scheduler)), entry.input is not None) == (is_kept, is_kept)
        assert entry.output[0]["finish_reason"] == "stop"
        assert await scheduler.arguments(entry.child) is None


def test_an_option_that_cannot_take_effect_is_refused():
    with pytest.raises(errors.InvalidInput, match="keep_requests"):
        Scheduler(keep_requests="no")
    with pytest.raises(errors.InvalidInput, match="cannot be combined"):
        Scheduler(settings=Settings(), keep_requests=True)


async def test_requests_count_as_stored_bytes_and_are_pruned_with_their_task(url, service, monkeypatch):
    async with Scheduler(url, settings=Settings(keep_requests=True, retention_s=86_400)) as scheduler:
        scheduler.add_model("chat")
        await transcript_of(scheduler, ask)
        assert (await view_of(scheduler).ask(OverviewOf("default", sized=True))).size_bytes > 5000
        advance(monkeypatch, 30 * 86_400)
        await scheduler.pause("lane:thread")
        for _ in range(3):
            await scheduler._wiring.pruning.round(0)  # noqa: SLF001  # its rounds come every ten minutes
        assert (await records(scheduler), await records(scheduler, REQUESTED)) == ([], [])


@pytest.mark.parametrize("remembered_tasks", [0, 1000])
async def test_a_conversation_takes_space_in_proportion_to_its_length(scheduler, monkeypatch, remembered_tasks):
    async def handler(context: Context):
        messages = []
        for turn in range(20):
            messages += user(f"Peru {turn} " + "word " * 200)
            answer = await context.call("ask", "model/chat", {"system": f"It is minute {turn}", "messages": messages})
            messages.append({"role": "assistant", "content": answer})

    monkeypatch.setattr(kept_requests, "_MAX_TASKS", remembered_tasks)
    entries = await transcript_of(scheduler, handler)
    assert [line[:20] for line in said(entries[-1])] == [
        "system: It is minute",
        "user: Peru 19 word w",
        "assistant: Lima",
    ]
    assert sum(len(record.value) for record in await records(scheduler)) < 20 * 1500


async def test_a_conversation_continues_under_the_next_leader(url, service):
    async def handler(context: Context):
        answer = await context.call("ask", "model/chat", {"prompt": "Peru"})
        await context.wait_for("go")
        messages = [*user("Peru"), {"role": "assistant", "content": answer}, *user("Japan")]
        await context.call("ask", "model/chat", {"messages": messages})

    def create_scheduler():
        scheduler = Scheduler(url, keep_requests=True, grace_s=0)
        scheduler.add_model("chat")
        scheduler.add_handler("talk", handler)
        return scheduler

    async with create_scheduler() as scheduler:
        task = await scheduler.submit("talk")
        await eventually(task.transcript, lambda entries: len(entries) == 2)
    async with create_scheduler() as scheduler:
        await scheduler.signal_task(task.id, "go")
        await scheduler.result(task.id, timeout_s=LIMIT_S)
        entries = await scheduler.task_transcript(task.id)
    assert said(*entries) == ["user: Peru", "assistant: Lima", "user: Japan", "assistant: Tokyo"]


async def test_a_handler_that_answers_an_online_call_keeps_nothing(scheduler):
    task = await start(scheduler, ask, transient=True)
    await eventually(task.status, lambda status: status.state == "succeeded")
    assert await records(scheduler) == []


async def test_the_functions_below_an_online_call_keep_nothing(scheduler):
    async def delegate(context: Context):
        await context.call("one", "ask")
        await context.call_many("many", "ask", [{}])

    scheduler.add_handler("ask", ask)
    task = await start(scheduler, delegate, transient=True)
    await eventually(task.status, lambda status: status.state == "succeeded")
    assert await records(scheduler) == []
    await transcript_of(scheduler, delegate)
    assert len(await records(scheduler, REQUESTED)) == 2

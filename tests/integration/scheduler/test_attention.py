"""The list of what needs an operator, on a real scheduler and without one."""

import asyncio
import re
import shlex
from functools import partial

import pytest
from typer.testing import CliRunner

from tests.polling import eventually
from wsaios import AsyncClient, Context, ModelOutput, Scheduler, Settings
from wsaios.cli.root import app
from wsaios.cli.task import listing as task_list
from wsaios.kernel.costs.usage import Cap
from wsaios.scheduler import requests
from wsaios.sdk.admin import health
from wsaios.sdk.embedded.scheduler import view_of
from wsaios.testing import FakeModel

WHAT = "the quota of tenant 'small' on tokens is used up"


def scheduler_on(url, tokens):
    scheduler = Scheduler(url, settings=Settings(quotas={"*": Cap(tokens, None, "month")}, grace_s=0))
    scheduler.add_model("chat", FakeModel(ModelOutput("Hello", input_tokens=100, output_tokens=0)))

    @scheduler.handler()
    async def reply(context: Context):
        return await context.call("draft", "model/chat", {"prompt": "Hello"})

    @scheduler.handler()
    async def outer(context: Context):
        return await context.call("inner", "reply")

    @scheduler.handler()
    async def approve(context: Context):
        return await context.wait_for("approval")

    return scheduler


async def hints(url):
    return [hint.what for hint in (await asyncio.to_thread(health.examine, url)).hints]


@pytest.fixture(autouse=True)
def no_models(monkeypatch):
    monkeypatch.setattr(health, "downloaded", list)


async def test_a_spent_quota_is_listed_with_and_without_a_scheduler_until_it_is_raised(url):
    async with scheduler_on(url, 100) as scheduler:
        await (await scheduler.submit("reply", tenant="small")).result(30)
        held = [await scheduler.submit(handler, tenant="small") for handler in ("reply", "outer")]
        unrelated = await scheduler.submit("approve", tenant="small")
        (item,) = await eventually(scheduler.attention, lambda items: "2 tasks are waiting" in items[0].what)
        assert (item.kind, item.subject) == ("quota", "small")
        assert item.what.startswith(f"{WHAT}; 2 tasks are waiting; it resets at ")
        for task in held:
            await eventually(task.why, lambda why: why.detail.count(WHAT) == 1)
        assert "quota" not in (await unrelated.why()).detail
        assert await hints(url) == [item.what]
        (own,) = await view_of(scheduler).ask(requests.ListAttention("small"))
        assert own.remedy.startswith("ask the service's operator")
    async with AsyncClient(url) as client:
        for task in held:
            assert WHAT in (await client.why(task.id)).detail
        assert "start a scheduler" in (await client.attention())[0].remedy
    (hint,) = await hints(url)
    assert hint.startswith(WHAT)
    async with scheduler_on(url, 1000) as scheduler:
        for task in held:
            await scheduler.result(task.id, timeout_s=30)
        assert await scheduler.attention() == []
    assert await hints(url) == []


async def test_a_broken_trigger_is_listed_without_a_scheduler(url):
    scheduler = Scheduler(url)
    scheduler.cron("0 2 * * *", workflow="missing", name="nightly")
    async with scheduler:
        (item,) = await scheduler.attention()
    async with AsyncClient(url) as client:
        assert await client.attention() == [item]
        assert list((await client.triggers.get("nightly")).problems) == ["broken"]


async def run_command(url, command):
    result = await asyncio.to_thread(CliRunner().invoke, app, [*shlex.split(command)[1:], "--ledger", url])
    assert result.exit_code == 0, result.output
    return result.stdout


def commands_of(item):
    return re.findall("`(.+?)`", item.remedy)


@pytest.mark.parametrize("target", ["all", "lane:default"])
async def test_the_command_of_a_pause_ends_it(url, target):
    async with Scheduler(url) as scheduler:
        await scheduler.pause(target)
        (item,) = await scheduler.attention()
        await run_command(url, *commands_of(item))
        assert await scheduler.attention() == []


async def test_the_commands_of_tasks_that_cannot_start_find_and_cancel_them(url):
    async with Scheduler(url) as scheduler:
        tasks = [await scheduler.submit(handler) for handler in ("no such", "other")]
        item, other = await eventually(scheduler.attention, lambda items: len(items) == 2)
        listing, cancelling = commands_of(item)
        assert (await run_command(url, f"{listing} --ids")).split() == [tasks[0].id]
        await run_command(url, cancelling.replace("ID", tasks[0].id))
        assert await scheduler.attention() == [other]


async def test_the_command_of_many_failed_tasks_replays_only_those_that_were_counted(url, monkeypatch):
    monkeypatch.setattr(task_list, "MAX_LIST", 2)
    scheduler = Scheduler(url)
    scheduler.add_handler("send", lambda: 1 / 0, max_attempts=1)

    @scheduler.handler(max_attempts=1)
    async def parent(context: Context):
        await context.call("child", "send")

    async def wait_for_failures(count):
        await eventually(partial(scheduler.tasks, ["failed"]), lambda tasks: len(tasks) == count)

    async with scheduler:
        await scheduler.submit("parent")
        await scheduler.submit_many("send", [{}] * 3)
        await wait_for_failures(5)
        own = [(await scheduler.submit("send")).id for _ in range(7)]
        await wait_for_failures(12)
        item, _ = await scheduler.attention()
        listing, replay = commands_of(item)[1].split(" | xargs ")
        assert (await run_command(url, f"{listing} --limit 3")).split() == own[:3]
        task_ids = (await run_command(url, listing)).split()
        assert task_ids == own
        await scheduler.pause("all")
        await run_command(url, " ".join([replay, *task_ids]))
        assert [item.subject for item in await scheduler.attention() if item.kind == "failed_tasks"] == ["parent"]
        assert await run_command(url, listing) == ""

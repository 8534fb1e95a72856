"""The names of Django's tasks in lists and logs, and lists by name and time."""

import asyncio
import time

import pytest
from typer.testing import CliRunner

import wsaios
from tests.polling import eventually
from wsaios.cli.task.commands import task as commands
from wsaios.kernel.errors import InvalidInput, TaskFailed
from wsaios.scheduler.service.inspection import task_search


async def fail(task="", *, hangs=False):
    if hangs:
        await asyncio.Event().wait()
    raise ValueError


@pytest.fixture
async def scheduler(url):
    made = wsaios.Scheduler(url)
    for handler in ("django.task", "django.async_task", "plain"):
        made.add_handler(handler, fail, max_attempts=1)
    async with made:
        yield made


async def failed(task):
    with pytest.raises(TaskFailed):
        await task.result(timeout_s=60)
    return await task.status()


async def test_tasks_are_listed_by_name_and_by_the_time_of_their_end(scheduler, url, monkeypatch):
    monkeypatch.setattr(task_search, "_PAGE", 1)
    await scheduler.pause("lane:default")
    slow = await scheduler.submit("django.async_task", {"task": "shop.mail"})
    await scheduler.pause(slow)
    await scheduler.resume("lane:default")
    bill = await failed(await scheduler.submit("django.task", {"task": "shop.bill"}))
    mail = await failed(await scheduler.submit("django.task", {"task": "shop.mail"}))
    plain = await failed(await scheduler.submit("plain", {"task": "shop.mail"}))
    await scheduler.resume(slow)
    await failed(slow)

    async def listed(**filters):
        return [task.id for task in await scheduler.tasks(["failed"], **filters)]

    assert (mail.name, mail.handler, plain.name) == ("shop.mail", "django.task", "plain")
    assert await listed(name="shop.mail") == [slow.id, mail.id]
    assert await listed(name="shop.mail", newest_first=True, limit=1) == [mail.id]
    assert await listed(name="django.task") == [bill.id, mail.id]
    assert await listed(since=plain.accepted_at) == [slow.id, plain.id]
    assert await listed(name="shop.mail", until=plain.accepted_at) == [mail.id]
    with pytest.raises(InvalidInput, match="must not be before"):
        await listed(since=time.time(), until=1)

    async def printed(*flags):
        return (await asyncio.to_thread(CliRunner().invoke, commands, ["list", "--ledger", url, *flags])).output

    assert await printed("--name", "shop.bill", "--since", "1h", "--ids") == f"{bill.id}\n"
    assert "shop.bill" in await printed("--since", "2021-01-01")
    assert await printed("--until", "1h") == "no tasks\n"
    assert "must be an age" in await printed("--since", "last night")


async def test_the_log_names_a_task_that_raises_and_one_that_times_out(scheduler, caplog):
    await failed(await scheduler.submit("django.task", {"task": "shop.bill"}))
    await failed(await scheduler.submit("django.task", {"task": "shop.mail", "hangs": True}, timeout_s=0.01))
    await eventually(lambda: "of shop.mail failed: TimedOut" in caplog.text)
    assert "of shop.bill failed: ValueError" in caplog.text
    assert {record.handler for record in caplog.records if record.name == "wsaios.tasks"} == {"django.task"}

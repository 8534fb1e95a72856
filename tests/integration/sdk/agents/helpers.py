"""Clients, and handlers that start twice."""

import asyncio
import inspect
from itertools import count

import pytest
from openai import AsyncOpenAI, OpenAI

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.polling import eventually
from wsaios import Context, RetryAfter
from wsaios.clients import async_http_client, http_client
from wsaios.kernel.errors import TaskFailed

_numbers = count()


def async_client(**options):
    return AsyncOpenAI(http_client=async_http_client(), **options)


def user(text):
    return [{"role": "user", "content": text}]


async def ask(text, system="Be brief", client=None, **options):
    options = {"model": "chat", "messages": [{"role": "system", "content": system}, *user(text)], **options}
    answer = await (client or async_client()).chat.completions.create(**options)
    return answer.choices[0].message.content


def ask_blocking(text):
    answer = OpenAI(http_client=http_client()).chat.completions.create(model="chat", messages=user(text))
    return answer.choices[0].message.content


async def start(scheduler, handler, **options):
    name = f"handler{next(_numbers)}"
    scheduler.add_handler(name, handler, backoff_initial_s=0.01)
    return await scheduler.submit(name, **options)


async def start_twice(scheduler, function):
    """Submit a handler that returns `function(context, is_second)` of both its starts."""
    results = []

    def end(result):
        results.append(result)
        if len(results) == 1:
            raise RetryAfter(0)
        return results

    async def awaiting(context: Context):
        return end(await function(context, bool(results)))

    def blocking(context: Context):
        return end(function(context, bool(results)))

    return await start(scheduler, awaiting if inspect.iscoroutinefunction(function) else blocking)


async def run_twice(scheduler, function):
    return await (await start_twice(scheduler, function)).result(LIMIT_S)


async def failure_of(task):
    """Return the error with which a task fails."""
    with pytest.raises(TaskFailed) as failed:
        await task.result(LIMIT_S)
    return failed.value


async def approvals_of(task, other_than=""):
    """Return the open waits for events of a task, once it is suspended."""

    async def check():
        status = await task.status()
        assert status.state not in {"failed", "succeeded"}, status
        waits = [step for step in await task.steps() if (step.kind, step.state) == ("wait_for", "waiting")]
        return status.state == "pending" and [wait for wait in waits if wait.name != other_than]

    return await eventually(check)


async def in_turn(*branches):
    """Run branches at the same time, and return their results. Each begins a little after the one before it."""

    async def run(position, branch):
        await asyncio.sleep(position / 50)
        return await branch

    return await asyncio.gather(*map(run, count(), branches))

"""What a finished task leaves in its worker."""

import asyncio
import gc
import weakref

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import ask, start
from tests.polling import eventually
from wsaios import Context
from wsaios.clients import durable, step
from wsaios.engines.invoke.execution import Execution


@step
async def look_up(order: str) -> str:
    return order


@pytest.mark.parametrize("is_async", [True, False])
async def test_a_finished_task_that_called_a_marked_tool_is_freed(scheduler, is_async):
    journals = []

    async def agent(context: Context):
        journals.append(weakref.ref(context._steps()))  # noqa: SLF001
        with durable(context):
            await ask("Hi")
            await look_up("A1")

    def regular(context: Context):
        asyncio.run(agent(context))

    # The scheduler may refer to its latest call.
    for _ in range(2):
        await (await start(scheduler, agent if is_async else regular)).result(LIMIT_S)

    async def is_freed():
        gc.collect()
        return journals[0]() is None

    await eventually(is_freed)


async def test_the_cancelled_timers_of_a_finished_request_do_not_keep_its_prompt(scheduler):
    async def handler(context: Context):
        with durable(context):
            await ask("a prompt that must be freed")

    await (await start(scheduler, handler)).result(LIMIT_S)

    calls = [value for value in gc.get_objects() if type(value) is Execution]
    payloads = [attempt.payload for call in calls for attempt in (*call.attempts, *call.work.attempts)]
    assert not any(b"must be freed" in payload for payload in payloads)

"""What `read_only` changes for Regenerate, and that the checks of a try leave ordinary programs alone."""

from datetime import timedelta

import pytest
from pydantic_ai import Agent, Tool
from pydantic_ai.models.test import TestModel

from tests.integration.sdk.chats.shop import say
from tests.polling import TIMEOUT_S, eventually
from wsaios import Client, Context, Scheduler
from wsaios.clients import durable, step
from wsaios.sdk import pydantic_ai

pytestmark = pytest.mark.slow


def marked(search, marks):
    async def code(context):
        with durable(context):
            return await step(**marks)(search)()

    return code


def on_pydantic_ai(search, marks):
    agent = Agent(TestModel(), name="a", tools=[Tool(search, metadata=marks)], capabilities=[pydantic_ai.Durability()])

    async def code(context):
        history = await pydantic_ai.history(context)
        with pydantic_ai.durable(context):
            await agent.run(message_history=history[-1:])

    return code


@pytest.mark.every_case
@pytest.mark.parametrize(
    "code_with, marks",
    [(marked, {"read_only": True}), (marked, {"remember": False}), (on_pydantic_ai, {"read_only": True})],
)
def test_tool_that_a_deploy_has_marked_runs_again_in_a_regenerated_turn(app, code_with, marks):
    async def search() -> str:
        return app.effect("search")

    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        for deployed, searches in (({}, 1), ({}, 1), (marks, 2)):
            app.code = code_with(search, deployed)
            await say(chat, "Hello", replace=next(iter(await chat.turns()), None))
            assert len(app.effects) == searches

    app.run(month)


async def test_agent_calls_its_tools_outside_any_handler():
    def search() -> str:
        return "a page"

    agent = Agent(TestModel(), name="a", tools=[search], capabilities=[pydantic_ai.Durability()])
    assert "a page" in (await agent.run("Hello")).output


async def test_process_may_run_two_schedulers(tmp_path):
    async with Scheduler(str(tmp_path / "first.db")), Scheduler(str(tmp_path / "second.db")) as second:
        assert await second.chats() == []


async def test_sleep_waits(tmp_path):
    async def slow(context: Context):
        await context.sleep("night", 86_400)

    async with Scheduler(str(tmp_path / "work.db"), grace_s=0) as scheduler:
        scheduler.add_handler("slow", slow)
        task = await scheduler.submit("slow")
        status = await eventually(task.status, lambda status: status.due_at or status.ended_at)
        assert status.due_at > status.accepted_at + timedelta(hours=23)


async def test_coroutine_handler_may_read_another_ledger_through_a_blocking_client(tmp_path):
    async def count() -> int:
        with Client(str(tmp_path / "other.db")) as client:
            return len(client.chats())

    async with Scheduler(str(tmp_path / "other.db")):
        pass
    async with Scheduler(str(tmp_path / "work.db")) as scheduler:
        scheduler.add_handler("count", count, max_attempts=1)
        assert await (await scheduler.submit("count")).result(TIMEOUT_S) == 0

"""Stopping an agent that has nothing to undo frees its order key and logs no error, wherever it is."""

import asyncio
import threading

import pytest
from pydantic_ai import Agent

from tests.acceptance.model_service import chat, tool_calls
from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.engines.durable.helpers import assert_nothing_follows
from tests.integration.sdk.agents.helpers import ask, ask_blocking
from tests.polling import eventually
from wsaios import Context, clients
from wsaios.sdk import pydantic_ai

pytestmark = pytest.mark.slow


class Stop:
    """Blocks at one place, until the task has been cancelled."""

    def __init__(self, place):
        self.place = place
        self.reached = threading.Event()
        self.released = threading.Event()

    def at(self, place):
        if place == self.place:
            self.reached.set()
            self.released.wait(LIMIT_S)


def own_agent(stop):
    async def handler(context: Context):
        with clients.durable(context):
            await ask("hello")
            await asyncio.to_thread(clients.step(stop.at, approval=stop.place == "approval"), "tool")

    return handler


def regular_agent(stop):
    def handler(context: Context):
        with clients.durable(context):
            ask_blocking("hello")
            clients.step(stop.at, approval=stop.place == "approval")("tool")

    return handler


def pydantic_agent(stop):
    capabilities = [pydantic_ai.Approvals(), pydantic_ai.Durability()]
    agent = Agent(pydantic_ai.ScheduledModel("chat"), name="a", capabilities=capabilities)

    @agent.tool_plain(requires_approval=stop.place == "approval")
    def work() -> None:
        stop.at("tool")

    async def handler(context: Context):
        with pydantic_ai.durable(context):
            await agent.run("hello")

    return handler


@pytest.mark.parametrize("agent", [own_agent, regular_agent, pydantic_agent])
@pytest.mark.parametrize("place", ["model", "tool", "approval"])
async def test_a_stop_logs_no_error(scheduler, caplog, service, agent, place):
    stop = Stop(place)

    def script(_request):
        stop.at("model")
        return tool_calls(("1", "work", {})) if agent is pydantic_agent else chat("hi")

    service.script = script
    scheduler.add_handler("agent", agent(stop))
    task = await scheduler.submit("agent", order_key="seat")
    try:
        await (suspended_for_event(task) if place == "approval" else eventually(stop.reached.is_set))
        await task.cancel()
    finally:
        stop.released.set()
    await assert_nothing_follows(scheduler, task)
    assert "on_cancel" not in caplog.text


async def suspended_for_event(task):
    await eventually(task.why, lambda why: (why.state, why.waits_for) == ("pending", "event"))

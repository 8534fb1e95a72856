"""The ways out of a tried turn that only Pydantic AI has."""

import pytest
from pydantic_ai import Agent, ApprovalRequired, ModelResponse, RunContext, TextOutput, TextPart, Tool
from pydantic_ai.capabilities import AbstractCapability, durable_operation
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.toolsets import AbstractToolset, FunctionToolset

from tests.integration.sdk.chats.shop import say
from tests.polling import TIMEOUT_S, eventually
from wsaios.sdk import pydantic_ai

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def no_marked_tools(monkeypatch):
    """Forget the functions that other tests have marked, whose names would let an answer through."""
    monkeypatch.setattr("wsaios.engines.invoke.durable.turn.tried_turn.MARKED_TOOLS", set())


def agent_with(system="Help", more=(), events=None, **options):
    capabilities = [*more, pydantic_ai.Approvals(), pydantic_ai.Durability(event_stream_handler=events)]
    agent = Agent(
        pydantic_ai.ScheduledModel("chat"), name="support", instructions=system, capabilities=capabilities, **options
    )

    async def code(context):
        history = await pydantic_ai.history(context)
        with pydantic_ai.durable(context):
            return (await agent.run(message_history=history)).output

    return code


class OwnToolset(AbstractToolset):
    """A kind of toolset whose calls are no steps."""

    id = "own"

    def __init__(self, function):
        self._inner = FunctionToolset([function])

    async def get_tools(self, ctx):
        return await self._inner.get_tools(ctx)

    async def call_tool(self, name, tool_args, ctx, tool):
        return await self._inner.call_tool(name, tool_args, ctx, tool)


def test_tool_gets_its_stored_result_runs_or_stops_the_turn(app):
    async def pay(what: str) -> str:
        return app.effect(what)

    app.store(agent_with(tools=[pay]), 'pay {"what": "99"}')
    row = app.row()
    assert (row.outcome, row.new_calls, app.effects) == ("same", ["pay(what='99')"], [])
    row = app.row(agent_with(tools=[Tool(pay, metadata={"remember": False})]))
    assert (row.new_reply, row.new_calls, app.effects) == ("did 99", [], [])
    for options in ({"tools": [pay]}, {"tools": [Tool(pay, requires_approval=True)]}, {"toolsets": [OwnToolset(pay)]}):
        assert (app.row(agent_with("Be polite", **options)).would, app.effects) == (["would call pay(what='100')"], [])
    row = app.row(agent_with("Be polite", tools=[Tool(pay, metadata={"read_only": True})]))
    assert (row.new_reply, app.effects) == ("Gladly: did 100", ["100"])


def test_allowed_tool_that_asks_for_an_approval_stops_the_turn(app):
    async def pay(ctx: RunContext, what: str) -> str:
        if what == "100" and not ctx.tool_call_approved:
            raise ApprovalRequired
        return app.effect(what)

    app.store(agent_with(tools=[pay]), 'pay {"what": "99"}')
    row = app.row(agent_with("Be polite", tools=[pay]), allow=["pay"])
    assert (row.would, app.effects) == (["would call pay(what='100')"], [])


@pytest.mark.parametrize("name", ["output", "event_stream_handler"])
def test_output_function_and_event_handler_need_to_be_allowed(app, name):
    async def post(text: str) -> str:
        return app.effect("posted")

    async def show(ctx, events):
        app.effect("posted")
        async for _ in events:
            pass

    app.store(agent_with(output_type=TextOutput(post)) if name == "output" else agent_with(events=show))
    assert (app.row().would, app.effects) == ([f"would run the step support__{name}"], [])
    assert (app.row(allow=[f"support__{name}"]).outcome, set(app.effects)) == ("same", {"posted"})


def test_operation_of_a_capability_stops_the_turn(app):
    class Audit(AbstractCapability):
        id = "audit"

        @durable_operation(name="record")
        async def record(self, ctx: RunContext) -> str:
            return app.effect("recorded")

        async def before_run(self, ctx):
            await self.record(ctx)

    app.store(agent_with(more=[Audit()]))
    (would,) = app.row().would
    assert (would.startswith("would run the step"), would.endswith("record"), app.effects) == (True, True, [])


def test_step_inside_a_models_request_is_checked(app):
    async def code(context):
        async def respond(messages, info):
            return ModelResponse([TextPart(await context.step("post", app.effect, str(context.task_id)))])

        agent = Agent(FunctionModel(respond), name="support", capabilities=[pydantic_ai.Durability()])
        with pydantic_ai.durable(context):
            return (await agent.run("Hello")).output

    app.store(code)
    assert (app.row().outcome, app.effects) == ("withheld", [])


def test_regenerated_turn_runs_a_read_only_tool_again_and_no_other(app, service):
    async def search(what: str) -> str:
        return f"{app.effect(what)} {len(app.effects)}"

    async def pay(what: str) -> str:
        return app.effect(what)

    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        await say(chat, 'search {"what": "lamp"}')
        assert await say(chat, "", replace=(await chat.turns())[-1]) == "did lamp 2"
        assert "did lamp 1" not in str(service.requests[-1].body)
        await say(chat, 'pay {"what": "5"}')
        await say(chat, "", replace=(await chat.turns())[-1], metadata={"vote": -1})
        assert app.effects == ["lamp", "lamp", "5"]

    app.code = agent_with(tools=[Tool(search, metadata={"read_only": True}), pay])
    app.run(month)
    assert (app.row(where={"vote": -1}).outcome, app.effects) == ("same", [])


def test_regenerated_turn_does_not_ask_again_for_an_approved_call(app):
    async def pay(what: str) -> str:
        return app.effect(what)

    async def month(scheduler):
        chat = scheduler.chat("reply", "T-1")
        task = await chat.send('pay {"what": "5"}')
        (turn,) = await eventually(chat.turns, lambda turns: turns[0].calls)
        await chat.approve(turn.calls[0])
        await task.result(TIMEOUT_S)
        assert (await say(chat, "", replace=turn), app.effects) == ("did 5", ["5"])

    app.code = agent_with(tools=[Tool(pay, requires_approval=True)])
    app.run(month)

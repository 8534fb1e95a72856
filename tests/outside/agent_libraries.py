"""Run client and agent libraries with their default settings through the gateway, to a real server.

The checks read what the server received and the form of the answer, so they hold whatever the model writes.
"""

import asyncio
import json
import logging
import os
import tomllib
import traceback
from unittest import mock

import agents
import openai
import pydantic_ai

from tests.outside.anthropic_clients import AnthropicPackage, PydanticAiOnAnthropic
from tests.outside.conversation import FIRST_TURN, SECOND_TURN, TOOL_RESULT, Pet
from tests.outside.recorder import recording
from tests.outside.servers import MODEL
from tests.servers.wsaios_serve import ADMIN_KEY, Served

_PATHS = {"llama.cpp": "/v1/chat/completions", "ollama": "/v1/responses"}
_MODEL_PARAMS = {
    "llama.cpp": {
        # The grammar ends the answer, since the Agents SDK raises for one that a token limit has ended.
        "short": 'grammar = "root ::= [A-Za-z]{1,8}", max_tokens = 16',
        "typed": "max_tokens = 128",
        "cut": 'grammar = "root ::= [A-Za-z]{200}", max_tokens = 2',
    },
    "ollama": {"short": "max_tokens = 4", "typed": "max_tokens = 128"},
}


class OpenAiPackage:
    name = "openai"

    def __init__(self):
        self._responses = openai.AsyncOpenAI().responses

    async def two_turns(self):
        first = await self._responses.create(model="short", input=FIRST_TURN)
        second = await self._responses.create(model="short", input=SECOND_TURN, previous_response_id=first.id)
        assert second.previous_response_id == first.id
        return first.output_text

    async def stream(self):
        async with self._responses.stream(model="short", input=FIRST_TURN) as events:
            pieces = [event.delta async for event in events if event.type == "response.output_text.delta"]
            return pieces, (await events.get_final_response()).output_text

    async def typed(self):
        return (await self._responses.parse(model="typed", input=FIRST_TURN, text_format=Pet)).output_parsed

    async def notices_cut(self):
        response = await self._responses.create(model="cut", input=FIRST_TURN)
        return response.status == "incomplete" and response.incomplete_details.reason == "max_output_tokens"


class AgentsSdk:
    name = "Agents SDK"

    def __init__(self):
        # Its shared client would keep connections of the previous server's event loop.
        agents.set_default_openai_client(openai.AsyncOpenAI(), use_for_tracing=False)

    async def two_turns(self):
        agent = agents.Agent("assistant", model="short")
        first = await agents.Runner.run(agent, FIRST_TURN)
        await agents.Runner.run(agent, SECOND_TURN, previous_response_id=first.last_response_id)
        return first.final_output

    async def stream(self):
        run = agents.Runner.run_streamed(agents.Agent("assistant", model="short"), FIRST_TURN)
        events = [event.data async for event in run.stream_events() if event.type == "raw_response_event"]
        return [event.delta for event in events if event.type == "response.output_text.delta"], run.final_output

    async def typed(self):
        agent = agents.Agent("assistant", model="typed", output_type=Pet)
        return (await agents.Runner.run(agent, FIRST_TURN)).final_output

    async def notices_cut(self):
        try:
            await agents.Runner.run(agents.Agent("assistant", model="cut"), FIRST_TURN)
        except agents.ModelBehaviorError as error:
            return "max_output_tokens" in str(error)
        return False


class PydanticAi:
    name = "Pydantic AI"

    async def two_turns(self):
        agent = pydantic_ai.Agent("openai:short")
        first = await agent.run(FIRST_TURN)
        await agent.run(SECOND_TURN, message_history=first.all_messages())
        return first.output

    async def stream(self):
        async with pydantic_ai.Agent("openai:short").run_stream(FIRST_TURN) as run:
            pieces = [piece async for piece in run.stream_text(delta=True)]
            return pieces, await run.get_output()

    async def typed(self):
        # A bare class would become a tool, and Ollama refuses tools for this model.
        agent = pydantic_ai.Agent("openai:typed", output_type=pydantic_ai.NativeOutput(Pet))
        return (await agent.run(FIRST_TURN)).output

    async def notices_cut(self):
        return (await pydantic_ai.Agent("openai:cut").run(FIRST_TURN)).response.finish_reason == "length"


async def check_second_turn(library, received):
    first_answer = await library.two_turns()
    _, body = received[-1]
    turns = [(message["role"], _text_of(message)) for message in body.get("messages") or body["input"]]
    assert turns == [("user", FIRST_TURN), ("assistant", first_answer), ("user", SECOND_TURN)]


async def check_stream(library, received):
    pieces, text = await library.stream()
    _, body = received[-1]
    assert body["stream"]
    assert pieces
    assert "".join(pieces) == text


async def check_schema(library, received):
    assert isinstance(await library.typed(), Pet)
    _, body = received[-1]
    assert "parrot" in json.dumps(body.get("response_format") or body["text"]["format"])


async def check_cut_answer(library, received):
    assert await library.notices_cut()
    _, body = received[-1]
    assert body["max_tokens"] == 2


async def check_tools(library, received):
    assert await library.use_tool() == {"location": "Lima"}
    _, body = received[-1]
    _, calling, result, *_ = body["messages"]
    assert (result["tool_call_id"], result["content"]) == (calling["tool_calls"][-1]["id"], TOOL_RESULT)


def _text_of(message):
    content = message["content"]
    return content if isinstance(content, str) else "".join(part["text"] for part in content)


def agent_problems(server_name, folder, url):
    """Run the checks, print the counts, and return the failures."""
    agents.set_tracing_disabled(True)  # it would send traces to OpenAI
    logging.getLogger("openai.agents").disabled = True  # it logs the expected error of a cut answer
    pydantic_ai.Agent.instrument_all(False)
    folder.mkdir()
    with recording(url) as (recorded_url, received):
        tables = [
            f'[models.{name}]\nmodel = "{MODEL}"\nbase_url = "{recorded_url}"\nparams = {{ {params} }}\n'
            for name, params in _MODEL_PARAMS[server_name].items()
        ]
        (folder / "wsaios.toml").write_text("".join(tables))
        with (
            Served(folder) as gateway,
            mock.patch.dict(os.environ, OPENAI_BASE_URL=f"{gateway.url}/v1", OPENAI_API_KEY=ADMIN_KEY),
            mock.patch.dict(os.environ, ANTHROPIC_BASE_URL=gateway.url, ANTHROPIC_API_KEY=ADMIN_KEY),
        ):
            return asyncio.run(_run_checks(server_name, received))


async def _run_checks(server_name, received):
    checks = [check_second_turn, check_stream, check_schema]
    if "cut" in _MODEL_PARAMS[server_name]:
        checks.append(check_cut_answer)
    problems = []
    for library in (OpenAiPackage(), AgentsSdk(), PydanticAi()):
        problems += await _problems_of(library, checks, received, _PATHS[server_name])
    # Ollama refuses tools for this model.
    if server_name == "llama.cpp":
        checks.append(check_tools)
    limits = {
        model: tomllib.loads(f"params = {{ {params} }}")["params"]["max_tokens"]
        for model, params in _MODEL_PARAMS[server_name].items()
    }
    for library in (AnthropicPackage(limits), PydanticAiOnAnthropic(limits)):
        problems += await _problems_of(library, checks, received, "/v1/chat/completions")
    return problems


async def _problems_of(library, checks, received, server_path):
    problems = []
    for check in checks:
        received.clear()
        try:
            await check(library, received)
            assert {path for path, _ in received} == {server_path}
        except Exception:  # noqa: BLE001  # the other checks still run
            problems.append(f"{library.name} fails {check.__name__}:\n{traceback.format_exc()}received: {received}")
    print(f"  {library.name}: {len(checks) - len(problems)} of {len(checks)} pass", flush=True)
    return problems

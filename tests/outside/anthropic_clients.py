"""The anthropic package and Pydantic AI's Anthropic model, for the checks of `agent_libraries`."""

from typing import Literal

import anthropic
import pydantic_ai
from pydantic_ai.models.anthropic import AnthropicModel

from tests.outside.conversation import FIRST_TURN, SECOND_TURN, TIME_QUESTION, TOOL_RESULT, Pet

TIME_TOOL = {
    "name": "get_time",
    "input_schema": {"type": "object", "properties": {"location": {"enum": ["Lima"]}}, "required": ["location"]},
}


class AnthropicPackage:
    name = "anthropic"

    def __init__(self, limits):
        """`limits` has the token limit for each model, since every request must give one."""
        self._messages = anthropic.AsyncAnthropic().messages
        self._limits = limits

    def _request(self, model, *turns):
        messages = [{"role": ("user", "assistant")[at % 2], "content": turn} for at, turn in enumerate(turns)]
        return {"model": model, "max_tokens": self._limits[model], "messages": messages}

    async def two_turns(self):
        first = await self._messages.create(**self._request("short", FIRST_TURN))
        await self._messages.create(**self._request("short", FIRST_TURN, first.content, SECOND_TURN))
        return first.content[0].text

    async def stream(self):
        async with self._messages.stream(**self._request("short", FIRST_TURN)) as events:
            pieces = [piece async for piece in events.text_stream]
            message = await events.get_final_message()
        assert message.usage.input_tokens + message.usage.cache_read_input_tokens > 0
        return pieces, message.content[0].text

    async def typed(self):
        return (await self._messages.parse(**self._request("typed", FIRST_TURN), output_format=Pet)).parsed_output

    async def notices_cut(self):
        return (await self._messages.create(**self._request("cut", FIRST_TURN))).stop_reason == "max_tokens"

    async def use_tool(self):
        forced = {"tools": [TIME_TOOL], "tool_choice": {"type": "tool", "name": "get_time"}}
        async with self._messages.stream(**self._request("typed", TIME_QUESTION), **forced) as events:
            first = await events.get_final_message()
        use = first.content[-1]
        assert first.stop_reason == "tool_use"
        result = [{"type": "tool_result", "tool_use_id": use.id, "content": TOOL_RESULT}]
        await self._messages.create(**self._request("short", TIME_QUESTION, first.content, result))
        return use.input


class PydanticAiOnAnthropic:
    name = "Pydantic AI's Anthropic model"

    def __init__(self, limits):
        self._limits = limits

    def _agent(self, model, **options):
        return pydantic_ai.Agent(f"anthropic:{model}", model_settings={"max_tokens": self._limits[model]}, **options)

    async def two_turns(self):
        agent = self._agent("short")
        first = await agent.run(FIRST_TURN)
        await agent.run(SECOND_TURN, message_history=first.all_messages())
        return first.output

    async def stream(self):
        async with self._agent("short").run_stream(FIRST_TURN) as run:
            pieces = [piece async for piece in run.stream_text(delta=True)]
            return pieces, await run.get_output()

    async def typed(self):
        # It sends a schema only to the models that it knows by name, unless a profile says otherwise.
        model = AnthropicModel("typed", profile={"supports_json_schema_output": True})
        agent = pydantic_ai.Agent(model, output_type=pydantic_ai.NativeOutput(Pet))
        return (await agent.run(FIRST_TURN, model_settings={"max_tokens": self._limits["typed"]})).output

    async def notices_cut(self):
        return (await self._agent("cut").run(FIRST_TURN)).response.finish_reason == "length"

    async def use_tool(self):
        def get_time(location: Literal["Lima"]):
            return {"location": location}

        # The model must call an output tool. The next turn has that call and its result.
        first = await self._agent("typed", output_type=pydantic_ai.ToolOutput(get_time, name="get_time")).run(
            TIME_QUESTION
        )
        history = first.all_messages(output_tool_return_content=TOOL_RESULT)
        await self._agent("short").run(SECOND_TURN, message_history=history)
        return first.output

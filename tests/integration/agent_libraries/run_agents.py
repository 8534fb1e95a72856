"""Let two agent libraries, with default settings, finish a tool call whole and streamed. Prints their answers."""

import asyncio
import json

import agents
import pydantic_ai

QUESTION = "What is the weather in Lima?"


def weather(city: str) -> str:
    """Tell the weather."""
    return f"warm in {city}"


async def main():
    agents.set_tracing_disabled(True)  # it would send traces to OpenAI
    first = agents.Agent(name="assistant", model="chat", tools=[agents.function_tool(weather)])
    answers = [(await agents.Runner.run(first, QUESTION)).final_output]
    streamed = agents.Runner.run_streamed(first, QUESTION)
    async for _ in streamed.stream_events():
        pass
    answers.append(streamed.final_output)
    second = pydantic_ai.Agent("openai:chat", tools=[weather])
    answers.append((await second.run(QUESTION)).output)
    async with second.run_stream(QUESTION) as result:
        answers.append(await result.get_output())
    print(json.dumps(answers))


if __name__ == "__main__":
    asyncio.run(main())

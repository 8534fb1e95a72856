"""The agents that the tests of the transcript serve. Their model does what the user's message lists."""

import asyncio
import json

from wsaios import ModelOutput, Scheduler
from wsaios.clients import durable, step

scheduler = Scheduler(grace_s=0.1, config="wsaios.toml")
TOOLS = [{"type": "function", "function": {"name": "refund", "description": "The amount is in euros."}}]


class Script:
    def generate(self, inputs):
        return [self._answer(conversation.messages) for conversation in inputs]

    def _answer(self, messages):
        calls = json.loads(messages[1]["content"])
        turn = sum(message["role"] == "assistant" for message in messages)
        if turn == len(calls):
            return ModelOutput(f"Done: {messages[-1]['content']}", "stop", 3, 4)
        name, arguments = calls[turn]
        function = {"name": name, "arguments": json.dumps(arguments)}
        return ModelOutput(
            "", "tool_calls", 3, 4, tool_calls=[{"id": f"c{turn}", "type": "function", "function": function}]
        )


@step
async def look_up(order: str) -> dict:
    return {"order": order, "total_cents": 4200}


@step(approval=True, editable=["amount"])
async def refund(amount: int) -> str:
    return f"paid {amount}"


@step
async def broken() -> str:
    raise ValueError("<b>no luck</b>")


async def unmarked() -> str:
    return "the rate is 1.08"


FUNCTIONS = {function.__name__: function for function in (look_up, refund, broken, unmarked)}


@scheduler.handler(max_attempts=1)
async def agent(context, calls: list, instructions: str = "Be brief.", name: str = "chat"):
    messages = [{"role": "system", "content": instructions}, {"role": "user", "content": json.dumps(calls)}]
    with durable(context, conversation=name):
        while True:
            request = {"url": "/v1/chat/completions", "body": {"messages": messages, "tools": TOOLS}}
            message = (await context.call(name, "model/script", request))["choices"][0]["message"]
            if not message.get("tool_calls"):
                return message["content"]
            (call,) = message["tool_calls"]
            result = await FUNCTIONS[call["function"]["name"]](**json.loads(call["function"]["arguments"]))
            content = result if isinstance(result, str) else json.dumps(result)
            messages += [message, {"role": "tool", "tool_call_id": call["id"], "content": content}]


@scheduler.handler()
async def two_agents(context):
    await asyncio.gather(*(agent(context, [["look_up", {"order": "A1"}]], name, name) for name in ("first", "second")))


@scheduler.handler()
async def ordinary(context):
    await context.step("count", len, "abc")
    await context.sleep("pause", 0.01)
    await context.call_many("ask", "model/script", [{"system": "Be brief.", "prompt": "[]"}] * 2)
    return await context.wait_for("go")


scheduler.add_model("script", Script, price={"input": 1e4, "output": 1e4, "currency": "USD"})

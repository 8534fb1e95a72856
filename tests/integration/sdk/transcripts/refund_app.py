"""An agent on Chat Completions, which workers and commands can import."""

import json

from tests.integration.sdk.agents.helpers import async_client, user
from wsaios import Context, Scheduler
from wsaios.clients import durable, step

TOOLS = [{"type": "function", "function": {"name": "refund", "parameters": {"properties": {"order": {}}}}}]
STORY = [
    "system: Be brief",
    "user: Please refund order A17",
    'assistant: refund({"order":"A17"})',
    "tool: refunded A17",
    "assistant: Your order has been refunded.",
]


@step(approval=True)
async def refund(order: str) -> str:
    return f"refunded {order}"


async def support(context: Context) -> str:
    messages = [{"role": "system", "content": "Be brief"}, *user("Please refund order A17")]
    with durable(context):
        while True:
            answer = await async_client().chat.completions.create(model="chat", messages=messages, tools=TOOLS)
            reply = answer.choices[0].message
            if not reply.tool_calls:
                return reply.content
            [call] = reply.tool_calls
            result = await refund(**json.loads(call.function.arguments))
            messages += [reply, {"role": "tool", "tool_call_id": call.id, "content": result}]


async def capital(context: Context, country: str) -> str:
    return await context.call("ask", "model/chat", {"prompt": f"What is the capital of {country}?"})


def create_scheduler():
    scheduler = Scheduler(keep_requests=True)
    scheduler.add_model("chat", model="small", price={"input": 1000, "output": 1000})
    scheduler.add_handler("support", support)
    return scheduler

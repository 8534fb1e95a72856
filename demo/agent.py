"""A support agent with a bug, for the dashboard's transcript: it takes a price in cents for one in euros.

Its model is a script, so the demo needs no download and no account.
"""

import asyncio
import json
from typing import Any

from wsaios import Context, ModelInput, ModelOutput
from wsaios.clients import durable, step

TICKET = "My lamp arrived with a cracked shade. Can I have my money back? The order is A17."
INSTRUCTIONS = "You answer support tickets. Look up the order, and refund damaged goods in full."


@step
async def look_up(order: str) -> dict[str, Any]:
    """Return an order from the shop's database."""
    await asyncio.sleep(0.2)
    return {"order": order, "item": "Desk lamp", "total_cents": 4200}


@step(approval=True)
async def refund(order: str, amount: int) -> str:
    """Pay back an amount in euros."""
    await asyncio.sleep(0.4)
    return f"Refunded {amount} euros for {order}."


FUNCTIONS: dict[str, Any] = {"look_up": look_up, "refund": refund}
PARAMETERS = {
    "look_up": {"order": {"type": "string"}},
    "refund": {"order": {"type": "string"}, "amount": {"type": "integer"}},
}
TOOLS = [
    {
        "type": "function",
        "function": {
            "name": name,
            "description": function.__doc__,
            "parameters": {"type": "object", "properties": PARAMETERS[name]},
        },
    }
    for name, function in FUNCTIONS.items()
]


async def support(context: Context, ticket: str) -> str:
    """Ask the model, and run the tools that it calls, until it has an answer for the customer."""
    messages: list[dict[str, Any]] = [{"role": "system", "content": INSTRUCTIONS}, {"role": "user", "content": ticket}]
    with durable(context, conversation="ticket"):
        while True:
            request = {"url": "/v1/chat/completions", "body": {"messages": messages, "tools": TOOLS}}
            response = await context.call("scripted", "model/scripted", request)
            message = response["choices"][0]["message"]
            if not message.get("tool_calls"):
                return str(message["content"])
            messages.append(message)
            for call in message["tool_calls"]:
                result = await FUNCTIONS[call["function"]["name"]](**json.loads(call["function"]["arguments"]))
                messages.append({"role": "tool", "tool_call_id": call["id"], "content": json.dumps(result)})


class ScriptedModel:
    """Stands in for a language model. It calls the two tools, and then reports the last result."""

    TURNS = (
        ("", "look_up", {"order": "A17"}),
        ("The lamp is damaged, so I'll refund it in full.", "refund", {"order": "A17", "amount": 4200}),
    )

    async def generate(self, inputs: list[ModelInput]) -> list[ModelOutput]:
        """Answer each conversation."""
        await asyncio.sleep(0.6)
        return [self._answer(conversation.messages) for conversation in inputs]

    def _answer(self, messages: list[dict[str, Any]]) -> ModelOutput:
        turn = sum(message["role"] == "assistant" for message in messages)
        input_tokens = len(json.dumps([messages, TOOLS])) // 4
        if turn == len(self.TURNS):
            return ModelOutput(
                f"I'm sorry about your lamp. {json.loads(messages[-1]['content'])}", "stop", input_tokens, 20
            )
        words, name, arguments = self.TURNS[turn]
        call = {
            "id": f"call_{turn}",
            "type": "function",
            "function": {"name": name, "arguments": json.dumps(arguments)},
        }
        return ModelOutput(words, "tool_calls", input_tokens, 16 + len(words) // 4, tool_calls=[call])

"""An agent on the `openai` package that waits for an approval: ``python examples/refund_agent.py``.

The first run looks up an order, asks to refund it, and exits while the task waits. Run it again with ``--approve`` or
``--deny``. The agent then starts from the top, but its first two answers and the look-up come from the ledger,
``refunds.db``, although the time in its prompt has changed. Delete that file to start over.

Needs ``pip install openai``, and no API key: the model is a script. To use a real one, change the call of `add_model`
to ``scheduler.add_model("chat", model=NAME)``, and set OPENAI_API_KEY.
"""

import argparse
import asyncio
import json
import time

from openai import OpenAI

from wsaios import Context, ModelInput, ModelOutput, Scheduler, Task, TaskStep
from wsaios.clients import durable, http_client, idempotency_key, step

client = OpenAI(api_key="unused", http_client=http_client())  # the key is in the model's declaration


@step
def look_up(order: str) -> str:
    """Return the state and the price of an order."""
    print("looking up", order)
    return f"{order} was lost in the post, and cost 40"


@step(approval=True)
def refund(order: str, amount: int) -> str:
    """Pay an amount back. The person approves these arguments, so the tool acts on nothing else."""
    print(f"paying back {amount}, with the idempotency key {idempotency_key()}")
    return f"refunded {amount} for {order}"


FUNCTIONS = {"look_up": look_up, "refund": refund}
PARAMETERS = {
    "look_up": {"order": {"type": "string"}},
    "refund": {"order": {"type": "string"}, "amount": {"type": "integer"}},
}
TOOLS = [
    {"type": "function", "function": {"name": name, "parameters": {"type": "object", "properties": properties}}}
    for name, properties in PARAMETERS.items()
]


def agent(question: str) -> str:
    """Run an ordinary tool loop, which knows nothing of WSAIOS."""
    instructions = f"Help the customer. The time is {time.ctime()}."
    messages = [{"role": "system", "content": instructions}, {"role": "user", "content": question}]
    while True:
        message = client.chat.completions.create(model="chat", messages=messages, tools=TOOLS).choices[0].message
        if not message.tool_calls:
            return message.content
        messages.append(message)
        for call in message.tool_calls:
            result = FUNCTIONS[call.function.name](**json.loads(call.function.arguments))
            messages.append({"role": "tool", "tool_call_id": call.id, "content": result})


def support(context: Context, ticket_id: str, question: str) -> str:
    """Run the agent durably, in one block for each ticket. The name lets it keep its answers if the prompt changes."""
    with durable(context, conversation=ticket_id):
        return agent(question)


class ScriptedModel:
    """Stands in for a language model. It calls the two tools, and then reports the last result."""

    CALLS = (("look_up", {"order": "A17"}), ("refund", {"order": "A17", "amount": 40}))

    def generate(self, inputs: list[ModelInput]) -> list[ModelOutput]:
        """Answer each conversation."""
        return [self._answer(conversation.messages) for conversation in inputs]

    def _answer(self, messages: list[dict]) -> ModelOutput:
        turn = sum(message["role"] == "assistant" for message in messages)
        print("the model answers turn", turn + 1)
        if turn == len(self.CALLS):
            return ModelOutput(f"About your order: {messages[-1]['content']}")
        name, arguments = self.CALLS[turn]
        function = {"name": name, "arguments": json.dumps(arguments)}
        return ModelOutput("", tool_calls=[{"id": f"call_{turn}", "type": "function", "function": function}])


async def waiting_approval(task: Task) -> TaskStep | None:
    """Return the step in which the task waits for a person, or None once the task has finished."""
    while (await task.status()).state in {"ready", "running", "pending"}:
        for stored in await task.steps():
            if stored.kind == "wait_for" and stored.state == "waiting":
                return stored
        await asyncio.sleep(0.1)
    return None


async def main(*, approved: bool | None) -> None:
    """Submit the ticket or find its task again, and pass on the decision if there is one."""
    scheduler = Scheduler("sqlite:///refunds.db", keep_requests=True)
    scheduler.add_model("chat", ScriptedModel)
    scheduler.add_handler("support", support)
    async with scheduler:
        ticket = {"ticket_id": "T-1042", "question": "Order A17 never came."}
        task = await scheduler.submit("support", ticket, idempotency_key=ticket["ticket_id"])
        if (approval := await waiting_approval(task)) is not None:
            print(f"{task.id} waits for an approval of {approval.show}")
            if approved is None:
                print("run this again with --approve or --deny")
                return
            await task.signal(approval.name, approved)
        print(f"to read the whole run: wsaios task transcript {task.id} --ledger refunds.db")
        print(await task.result())


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    decision = parser.add_mutually_exclusive_group()
    decision.add_argument("--approve", dest="approved", action="store_const", const=True, help="approve the refund")
    decision.add_argument("--deny", dest="approved", action="store_const", const=False, help="deny it")
    asyncio.run(main(approved=parser.parse_args().approved))

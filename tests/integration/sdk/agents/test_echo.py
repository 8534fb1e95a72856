"""An answer of the Responses API is stored without the request that it repeats."""

import pytest

from tests.integration.sdk.agents.helpers import async_client, start_twice
from wsaios.clients import durable

TOOL = {"type": "function", "name": "look_up", "description": "PRIVATE tool", "parameters": {"type": "object"}}
REQUEST = {"input": "Peru", "instructions": "PRIVATE file", "tools": [TOOL], "metadata": {"customer": "PRIVATE name"}}


@pytest.mark.parametrize("is_streamed", [False, True])
async def test_the_client_gets_back_what_the_ledger_does_not_store(scheduler, service, is_streamed):
    scheduler.add_model("translated", responses_api=False)

    async def agent(context, _):
        with durable(context):
            answer = await async_client().responses.create(model="translated", stream=is_streamed, **REQUEST)
            if is_streamed:
                answer = [event async for event in answer][-1].response
        echo = [answer.instructions, answer.tools[0].description, answer.metadata["customer"]]
        return [answer.output_text, answer.text.format.type, *(text.removeprefix("PRIVATE ") for text in echo)]

    task = await start_twice(scheduler, agent)
    assert await task.result(30) == [["Lima", "text", "file", "tool", "name"]] * 2
    (step,) = await task.steps()
    assert "Lima" in repr(step)
    assert "PRIVATE" not in repr(step)
    assert len(service.requests) == 1

"""``context.call(…, stream=True)`` with a whole request to a server's own Responses API."""

import asyncio
import json

from aiohttp import web
from aiohttp.test_utils import RawTestServer

REQUEST = {"url": "/v1/responses", "body": {"instructions": "The code is 4711.", "input": "Where is my lamp?"}}
THOUGHT = {"type": "reasoning", "id": "rs_1", "summary": [{"type": "summary_text", "text": "Hide 4711."}]}
MESSAGE = {
    "type": "message",
    "id": "m_1",
    "role": "assistant",
    "content": [{"type": "output_text", "text": "On the way"}],
}
RESPONSE = {
    "id": "resp_a",
    "object": "response",
    "status": "completed",
    "instructions": "The code is 4711.",
    "output": [THOUGHT, MESSAGE],
    "usage": {"input_tokens": 5, "output_tokens": 9},
}


async def test_readers_get_only_the_text_while_the_model_writes_it(scheduler):
    has_read = asyncio.Event()

    async def answer(request):
        async def send(kind, **fields):
            await response.write(f"data: {json.dumps({'type': f'response.{kind}', **fields})}\n\n".encode())

        assert (await request.json())["stream"]
        response = web.StreamResponse(headers={"content-type": "text/event-stream"})
        await response.prepare(request)
        await send("reasoning_summary_text.delta", delta="Hide 4711.")
        await send("output_text.delta", delta="On the")
        await has_read.wait()
        await send("output_text.delta", delta=" way")
        await send("completed", response=RESPONSE)
        return response

    async with RawTestServer(answer) as server:
        scheduler.add_model("other", base_url=str(server.make_url("/v1")), responses_api=True)
        task = await scheduler.submit("ask", {"model": "other", "arguments": REQUEST})
        texts = []
        async for piece in task.stream():
            texts.append(piece.text)
            has_read.set()
        assert texts == ["On the", " way"]
        assert await task.result() == RESPONSE

"""A stored chat whose answers appear word by word, and survive a page reload or a killed worker.

Run these in this directory, and open http://127.0.0.1:8000:

    wsaios work --app chat:scheduler
    uvicorn chat:app

It uses a small local model, which needs the `transformers` extra. For a hosted one, set `CHAT_MODEL=openai:gpt-6-luna`.
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated

import msgspec
from fastapi import Body, FastAPI, HTTPException
from fastapi.responses import FileResponse, StreamingResponse

from wsaios import AsyncClient, Context, Scheduler, errors

MODEL = os.environ.get("CHAT_MODEL", "hf:HuggingFaceTB/SmolLM2-135M-Instruct")

scheduler = Scheduler()
scheduler.add_model(MODEL)
client = AsyncClient()


@scheduler.handler()
async def reply(context: Context, chat: str) -> str:  # noqa: ARG001  # every turn gets its chat's name
    """Answer the chat's last message. This runs in the worker."""
    messages = await context.history("chat_completions", last=20)
    return await context.call("answer", f"model/{MODEL}", {"messages": messages}, stream=True)


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    """Close the client when the web server stops."""
    async with client:
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def page() -> FileResponse:
    """Serve the chat page."""
    return FileResponse(Path(__file__).with_name("index.html"))


@app.get("/chats/{name}")
async def read_chat(name: str) -> list[dict[str, str]]:
    """Return the last turns of a chat. A real app must pass the signed-in user as `tenant` to each `client.chat()`."""
    return [
        {"task": turn.task, "text": turn.text, "state": turn.state, "reply": turn.reply or turn.partial_reply}
        for turn in await client.chat(reply, name).turns(last=50)
    ]


@app.post("/chats/{name}")
async def send(name: str, text: Annotated[str, Body()]) -> str:
    """Store a message, and return the id of the task that answers it."""
    try:
        turn = await client.chat(reply, name).send(text, when_busy="interrupt")
    except errors.InvalidInput as error:
        raise HTTPException(422, str(error)) from None
    return turn.id


@app.post("/chats/{name}/stop")
async def stop(name: str) -> None:
    """Stop the answer that is being written."""
    await client.chat(reply, name).stop()


@app.get("/replies/{task_id}")
async def follow_reply(task_id: str) -> StreamingResponse:
    """Send a reply as Server-Sent Events. A real app must check here that the task belongs to the user."""
    try:
        await client.status(task_id)
    except errors.UnknownTask, errors.InvalidInput:
        raise HTTPException(404, "no such reply") from None

    async def events() -> AsyncIterator[bytes]:
        async for piece in client.stream(task_id):
            yield b"event: text\ndata: %b\n\n" % msgspec.json.encode(piece)
        status = await client.status(task_id)
        yield f"event: end\ndata: {status.state}\n\n".encode()

    return StreamingResponse(events(), media_type="text/event-stream", headers={"X-Accel-Buffering": "no"})

"""A page that shows an answer while a task writes it. Run it with ``uvicorn web:app``."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated

import msgspec  # installed with WSAIOS
from chat import reply
from fastapi import Body, Depends, FastAPI, HTTPException
from fastapi.responses import FileResponse, StreamingResponse

from wsaios import AsyncClient, Status, errors

client = AsyncClient()  # share one client, so that its readers share their requests


@asynccontextmanager
async def lifespan(_app: FastAPI) -> AsyncIterator[None]:
    """Keep the client open while the app runs."""
    async with client:
        yield


app = FastAPI(lifespan=lifespan)
User = Annotated[str, Depends(lambda: "user-1")]  # replace this with your own sign-in


async def own_status(task_id: str, user: User) -> Status:
    """Return the status of one of the user's tasks, or respond with 404."""
    with suppress(errors.UnknownTask, errors.InvalidInput):
        status = await client.status(task_id)
        if status.tenant == user:
            return status
    raise HTTPException(404)


@app.get("/")
async def page() -> FileResponse:
    """Serve the page."""
    return FileResponse("index.html")


@app.post("/replies")
async def ask(question: Annotated[str, Body()], user: User) -> str:
    """Start a reply, and return its task's id. Each user gets two replies at a time."""
    limited = client.with_options(tenant=user, concurrency_key=user, concurrency_limit=2)
    task = await limited.enqueue(reply, question)
    return task.id


@app.get("/replies/{task_id}")
async def show(status: Annotated[Status, Depends(own_status)]) -> dict[str, str | None]:
    """Return the reply's progress."""
    return {"state": status.state, "note": status.note}


@app.get("/replies/{task_id}/text")
async def follow(status: Annotated[Status, Depends(own_status)]) -> StreamingResponse:
    """Send the reply's live text, and then its final state."""

    async def events() -> AsyncIterator[bytes]:
        async for piece in client.stream(status.id):
            yield b"event: text\ndata: %b\n\n" % msgspec.json.encode(piece)
        final = await client.status(status.id)
        yield f"event: end\ndata: {final.state}\n\n".encode()

    unbuffered = {"X-Accel-Buffering": "no"}  # for nginx
    return StreamingResponse(events(), media_type="text/event-stream", headers=unbuffered)


@app.post("/replies/{task_id}/cancel")
async def cancel(status: Annotated[Status, Depends(own_status)]) -> None:
    """Cancel the reply, unless it has already ended."""
    with suppress(errors.NotPossible):
        await client.cancel(status.id)

"""A FastAPI service that hands tasks to the workers of `celery_app`, with the routes and JSON of `wsaios serve`.

`AsyncResult.get` would block a thread for each waiting caller. Celery publishes every result to Redis, so one
subscription wakes all the callers instead.
"""

import asyncio
import json
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Annotated, Any, Final

from celery import Celery
from fastapi import Depends, FastAPI, Header, HTTPException
from pydantic import BaseModel
from redis.asyncio import BlockingConnectionPool, Redis
from redis.asyncio.client import PubSub

from benchmarks.peers.protocol import CONFIG

_PREFIX: Final = "celery-task-meta-"
# With a result backend, the producer would also subscribe to each task's result.
_producer = Celery("api", broker=CONFIG["url"])
_redis = Redis(connection_pool=BlockingConnectionPool.from_url(CONFIG["url"]))
_waiting: dict[str, asyncio.Future[bytes]] = {}


class NewTask(BaseModel):
    """A submission."""

    handler: str
    arguments: dict[str, Any]


class Task(BaseModel):
    """A task's state, and its result once it has one."""

    id: str
    state: str = "pending"
    result: Any = None


async def _deliver(subscription: PubSub) -> None:
    async for message in subscription.listen():
        if (future := _waiting.pop(message["channel"].decode(), None)) is not None and not future.done():
            future.set_result(message["data"])


@asynccontextmanager
async def _lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with _redis.pubsub(ignore_subscribe_messages=True) as subscription:
        await subscription.psubscribe(f"{_PREFIX}*")
        delivering = asyncio.create_task(_deliver(subscription))
        yield
        delivering.cancel()


async def _authenticate(authorization: Annotated[str, Header()]) -> None:
    if not secrets.compare_digest(authorization, f"Bearer {CONFIG['key']}"):
        raise HTTPException(401)


app = FastAPI(lifespan=_lifespan, dependencies=[Depends(_authenticate)])


@app.post("/api/v1/tasks", status_code=201)
async def submit_task(body: NewTask) -> Task:
    """Publish a task. The call blocks the event loop briefly, which costs less than FastAPI's thread pool."""
    return Task(id=_producer.send_task(body.handler, kwargs=body.arguments).id)


@app.get("/api/v1/tasks/{task_id}")
async def get_task(task_id: str, wait: float = 0) -> Task:
    """Return a task's state, after waiting up to `wait` seconds for its result."""
    key = _PREFIX + task_id
    future = _waiting[key] = asyncio.get_running_loop().create_future()
    try:
        with suppress(TimeoutError):
            stored = json.loads(await _redis.get(key) or await asyncio.wait_for(future, wait))
            return Task(id=task_id, state=stored["status"], result=stored["result"])
    finally:
        _waiting.pop(key, None)
    return Task(id=task_id)

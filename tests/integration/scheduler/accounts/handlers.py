"""Handlers that start other work in every way. A worker or a worker process can import them."""

import asyncio

import wsaios
from tests.integration.scheduler.accounts.conftest import asking, questions

# In a handler outside the owner's process, a scheduler that is not started sends its requests to the owner.
scheduler = wsaios.Scheduler("sqlite:///:memory:")
WAYS = ("submit", "submit_many", "map", "wsaios.map", "run_workflow", "published workflow", "child workflow")
WAYS += ("Client.submit", "Client.submit_many", "Client.map")


async def start(scheduler, way, count, ledger):
    """Make `count` calls of the model ``chat`` in this way, and wait for them."""
    if way == "submit":
        for arguments in questions(count):
            await (await scheduler.submit("model/chat", arguments)).result()
    elif way == "submit_many":
        async for task in scheduler.as_completed(await scheduler.submit_many("model/chat", questions(count))):
            await task.result()
    elif way == "map":
        await scheduler.map(questions(count), model="chat", quiet=True, reuse=False)
    elif way == "wsaios.map":
        await asyncio.to_thread(wsaios.map, questions(count), model="chat", quiet=True, reuse=False, ledger=ledger)
    elif way.startswith("Client."):
        await asyncio.to_thread(through_client, way, count, ledger)
    elif way == "run_workflow":
        await (await scheduler.run_workflow(asking(count))).result()
    elif way == "published workflow":
        await (await scheduler.run_workflow("asking")).result()
    else:
        await (await scheduler.run_workflow({"name": "outer", "steps": [{"id": "in", "workflow": "asking"}]})).result()


def through_client(way, count, ledger):
    with wsaios.Client(ledger) as client:
        if way == "Client.submit":
            for arguments in questions(count):
                client.submit("model/chat", arguments).result()
        elif way == "Client.submit_many":
            for task in client.as_completed(client.submit_many("model/chat", questions(count))):
                task.result()
        else:
            client.map(questions(count), model="chat", quiet=True, reuse=False)


def elsewhere(way: str, count: int, ledger: str):
    asyncio.run(start(scheduler, way, count, ledger))


async def with_keys(scheduler):
    """Submit a task and a batch with idempotency keys, and return their results."""
    task = await scheduler.submit("model/chat", {"prompt": "a"}, idempotency_key="task")
    batch = await scheduler.submit_many("model/chat", questions(3), idempotency_key="batch")
    return [await each.result() for each in (task, *batch)]


def with_keys_elsewhere():
    return asyncio.run(with_keys(scheduler))

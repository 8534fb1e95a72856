"""Handlers that a worker process can import."""

import asyncio
import os

from tests.integration.sdk.agents.helpers import ask, ask_blocking
from wsaios import Context
from wsaios.clients import durable, step


@step(approval=True)
def send(city: str) -> int:
    return os.getpid()


def regular(context: Context) -> int:
    with durable(context):
        return send(ask_blocking("Peru"))


async def awaiting(context: Context) -> int:
    with durable(context):
        return await asyncio.to_thread(send, await ask("Peru"))

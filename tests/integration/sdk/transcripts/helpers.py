"""Run a handler, and shorten its transcript to what was said."""

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import start
from wsaios.cli.common.transcript import part_text


async def transcript_of(scheduler, handler):
    task = await start(scheduler, handler)
    await task.result(LIMIT_S)
    return await task.transcript()


def said(*entries):
    """Return a line for each part of each message."""
    messages = [message for entry in entries for message in (*(entry.input or ()), *entry.output)]
    return [f"{message['role']}: {part_text(part)}" for message in messages for part in message["parts"]]


def outline(entries):
    return [(entry.kind, entry.label, entry.state) for entry in entries]

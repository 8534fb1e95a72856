"""Pass on the chunks of a provider's streamed response unchanged, apart from the API key."""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

from msgspec.structs import replace

from wsaios.inference.backend import OnChunk
from wsaios.inference.formats.endings import worst_reason
from wsaios.inference.openai.answers import has_summary, summary_of
from wsaios.inference.openai.errors import ConnectionDropped
from wsaios.inference.openai.server import Server
from wsaios.kernel.ports.model import ModelOutput


async def relay(events: AsyncGenerator[Any, None], server: Server, on_chunk: OnChunk) -> ModelOutput:
    """Call `on_chunk` for each event, and return the finish reason and the token counts, with an empty response.

    Raises:
        ConnectionDropped: the stream ended too early.
        UnusableAnswer: an event has another format.
    """
    counted = ModelOutput(None)
    reason = None
    complete = False
    held: dict[str, str] = {}
    async with aclosing(events):
        async for event in events:
            complete = event is None
            if complete:
                continue
            chunk = server.key.redact_response(event)
            if has_summary(chunk):
                summary = summary_of(chunk)
                reason = worst_reason((reason, summary.finish_reason))
                counted = counted if summary.input_tokens is None else summary
            for choice in chunk.get("choices") or ():
                _hold_back_key(choice, held, server)
            on_chunk(chunk)
    if not (complete or reason):
        raise ConnectionDropped(f"the stream from {server.label} ended before the answer was complete")
    return replace(counted, value={}, finish_reason=reason)


def _hold_back_key(choice: dict[str, Any], held: dict[str, str], server: Server) -> None:
    """Move an ending that may be the start of the API key into the choice's next chunk."""
    owner, field = (choice["delta"], "content") if choice.get("delta") is not None else (choice, "text")
    index = str(choice.get("index"))
    text = owner.get(field) or ""
    if isinstance(text, str) and (text := held.pop(index, "") + text):
        owner[field], held[index] = (
            (server.key.redact(text), "") if choice.get("finish_reason") else server.key.split(text)
        )

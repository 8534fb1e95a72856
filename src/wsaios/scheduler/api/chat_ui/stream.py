"""Follow a turn, as the Server-Sent Events of a UI message stream."""

import asyncio
from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from wsaios.kernel.chats.turns import OPEN, ChatTurn
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ids import encode
from wsaios.scheduler.api.chat_ui.chunks import BrowserMessage, Chunk
from wsaios.scheduler.api.chat_ui.followed_turn import FollowedTurn
from wsaios.scheduler.api.chat_ui.view import Settled, View, error_text, has_question, metadata_of
from wsaios.scheduler.api.chats import ChatAddress, turn_of

HEADERS: Final = {"x-vercel-ai-ui-message-stream": "v1", "X-Accel-Buffering": "no", "Cache-Control": "no-store"}
DIGESTS: Final = "digests"
"""The key in a message's metadata that tells the stream after an approval which parts the browser has."""
_FINISHING_POLL_S: Final = 0.5
_KEEP_ALIVE: Final = b":\n\n"
_ABORT: Final[Chunk] = {"type": "abort"}


async def turn_events(
    chat: ChatAddress, task: int, view: View, browser: BrowserMessage, answers: Mapping[str, bool]
) -> AsyncGenerator[bytes]:
    """Yield a turn's events until it and its tools have finished, or the browser has an approval to answer."""
    yield _events([{"type": "start", "messageId": encode(task)}])
    ending = _ABORT
    metadata: Chunk = {}
    viewed = None
    settled: Settled = {}
    async with aclosing(_snapshots(chat, task)) as snapshots:
        async for turn, live in snapshots:
            if turn is not viewed:
                viewed = turn
                parts = view.parts(turn, answers, settled)
            asks = has_question(parts)
            chunks = list(browser.update(parts, [] if asks else view.previews(turn, live)))
            if metadata_of(turn) != metadata:
                metadata = metadata_of(turn)
                chunks.append({"type": "message-metadata", "messageMetadata": metadata})
            yield _events(chunks) or _KEEP_ALIVE
            if asks:
                # useChat only sends its answers once the stream has ended.
                ending = {"type": "finish", "finishReason": "tool-calls", "messageMetadata": {DIGESTS: browser.digests}}
                break
            if turn.state != OPEN and not turn.is_finishing:
                ending = _ending_of(turn)
                break
        else:
            # The chat has been deleted.
            yield _events(list(browser.update([], []))) or _KEEP_ALIVE
    yield _events([ending]) + b"data: [DONE]\n\n"


async def _snapshots(chat: ChatAddress, task: int) -> AsyncGenerator[tuple[ChatTurn, Mapping[str, str]]]:
    """Yield a turn with its live texts whenever either changes, and every few seconds, for as long as it exists.

    `ChatTurn.waiting` can change while the turn doesn't, as when a model call joins a queue, so there is one more
    reading once the turn has gone quiet.
    """
    turn = await turn_of(chat.ask, chat.tenant, chat.name, task)
    if turn is None:
        return
    yield turn, {}
    live: dict[str, str] = {}
    revision = None
    was_quiet = False
    followed = FollowedTurn(chat, task)
    async with aclosing(chat.texts.pages(task, follows_turn=True)) as pages:
        with suppress(UnknownTask):
            async for page in pages:
                for piece in page.pieces:
                    live[piece.name] = piece.text if piece.restart else live.get(piece.name, "") + piece.text
                has_changed = bool(page.state) or page.cursor.revision != revision
                is_quiet = not (has_changed or page.pieces)
                checks_waiting = not was_quiet if is_quiet else turn.waiting is not None
                if has_changed or checks_waiting:
                    turn = await followed.read(turn, page, with_children=checks_waiting)
                    if turn is None:
                        return
                revision = page.cursor.revision
                was_quiet = is_quiet
                yield turn, live
    # The pages end with the task, but a tool that was running goes on.
    while turn is not None and turn.is_finishing:
        await asyncio.sleep(_FINISHING_POLL_S)
        if (turn := await turn_of(chat.ask, chat.tenant, chat.name, task)) is not None:
            yield turn, live


def _ending_of(turn: ChatTurn) -> Chunk:
    if turn.state == "succeeded":
        return {"type": "finish", "finishReason": "stop"}
    if turn.state == "cancelled":
        return _ABORT
    return {"type": "error", "errorText": error_text(turn)}


def _events(chunks: list[Chunk]) -> bytes:
    return b"".join(b"data: %b\n\n" % msgspec.json.encode(chunk) for chunk in chunks)

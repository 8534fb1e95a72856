"""Follow a turn, as the Server-Sent Events of a UI message stream."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from wsaios.kernel.chats.turns import OPEN, ChatTurn
from wsaios.kernel.costs.usage import QUOTA_USED_UP
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ids import encode
from wsaios.scheduler.api.chat_ui.chunks import BrowserMessage, Chunk
from wsaios.scheduler.api.chat_ui.view import View, has_question, metadata_of
from wsaios.scheduler.api.chats import ChatAddress, turn_of

HEADERS: Final = {"x-vercel-ai-ui-message-stream": "v1", "X-Accel-Buffering": "no", "Cache-Control": "no-store"}
DIGESTS: Final = "digests"
"""The key in a message's metadata that tells the stream after an approval which parts the browser has."""
_KEEP_ALIVE: Final = b":\n\n"
_ABORT: Final[Chunk] = {"type": "abort"}


async def turn_events(
    chat: ChatAddress, task: int, view: View, browser: BrowserMessage, answers: Mapping[str, bool]
) -> AsyncGenerator[bytes]:
    """Yield a turn's events until it ends, or until the browser has an approval to answer."""
    yield _events([{"type": "start", "messageId": encode(task)}])
    ending = _ABORT
    metadata: Chunk = {}
    async with aclosing(_snapshots(chat, task)) as snapshots:
        async for turn, live in snapshots:
            parts = view.parts(turn, answers)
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
            if turn.state != OPEN:
                ending = _ending_of(turn)
                break
        else:
            # The chat has been deleted.
            yield _events(list(browser.update([], []))) or _KEEP_ALIVE
    yield _events([ending]) + b"data: [DONE]\n\n"


async def _snapshots(chat: ChatAddress, task: int) -> AsyncGenerator[tuple[ChatTurn, Mapping[str, str]]]:
    """Yield a turn with its live texts whenever either changes, and every few seconds, for as long as it exists.

    The turn is only read again after a change. `ChatTurn.waiting` can change without one, as when a model call joins a
    queue, so there is one more reading once the turn has gone quiet.
    """
    turn = await turn_of(chat.ask, chat.tenant, chat.name, task)
    if turn is None:
        return
    yield turn, {}
    live: dict[str, str] = {}
    revision = None
    was_quiet = False
    async with aclosing(chat.texts.pages(task, follows_turn=True)) as pages:
        with suppress(UnknownTask):
            async for page in pages:
                for piece in page.pieces:
                    live[piece.name] = piece.text if piece.restart else live.get(piece.name, "") + piece.text
                has_changed = bool(page.state) or page.cursor.revision != revision
                is_quiet = not (has_changed or page.pieces)
                has_stopped_waiting = bool(page.pieces) and turn.waiting is not None
                if has_changed or has_stopped_waiting or (is_quiet and not was_quiet):
                    turn = await turn_of(chat.ask, chat.tenant, chat.name, task)
                    if turn is None:
                        return
                revision = page.cursor.revision
                was_quiet = is_quiet
                yield turn, live


def _ending_of(turn: ChatTurn) -> Chunk:
    """Return the last chunk. A failure's own message may quote a tool or a provider, so it is only for staff."""
    if turn.state == "succeeded":
        return {"type": "finish", "finishReason": "stop"}
    if turn.state == "cancelled":
        return _ABORT
    is_over_budget = turn.error_kind == QUOTA_USED_UP
    return {"type": "error", "errorText": "Your budget is used up." if is_over_budget else "Something went wrong."}


def _events(chunks: list[Chunk]) -> bytes:
    return b"".join(b"data: %b\n\n" % msgspec.json.encode(chunk) for chunk in chunks)

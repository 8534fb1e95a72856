"""Choose the turns of a history. Its start moves by a quarter and then stays, so that providers' prompt caches hit."""

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

import msgspec

from wsaios.engines.invoke.durable.turn.fitting import is_refusal
from wsaios.kernel.chats.history import history_to_summarize
from wsaios.kernel.chats.stored import StartNote, StoredPage, StoredTurn
from wsaios.kernel.errors import TaskFailed

Summarize = Callable[[str], Awaitable[str]]
"""Returns a model's answer to a prompt."""
_INSTRUCTION: Final = (
    "Summarize this chat for yourself. Keep the user's wishes, names and numbers, and all that tools have done."
)


class Window(NamedTuple):
    """The turns of a history, and the summary of those before them. `move` is set if the start has just moved."""

    turns: list[StoredTurn]
    summary: str
    move: StartNote | None = None


def subject_of(last: int | None, *, is_summarized: bool) -> str:
    """Return the `StartNote.subject` of the histories with these options."""
    return f"last {last}, summarized" if is_summarized else f"last {last}"


async def choose_window(page: StoredPage, last: int | None, summarize: Summarize | None) -> Window:
    """Return the window for the last turn of a page."""
    subject = subject_of(last, is_summarized=summarize is not None)
    notes = (turn.start_note(subject) for turn in reversed(page.items))
    note = next(filter(None, notes), StartNote(subject, ""))
    start = max([note.start, *(turn.refusal.start for turn in page.items[:-1] if turn.refusal is not None)])
    turns = [turn for turn in page.items if turn.task >= start]
    most = min(last or len(turns), len(turns))
    is_cut_off = page.next is not None and start < page.items[0].task
    if len(turns) == most and not is_cut_off:
        return Window(turns, note.summary)
    first = len(turns) - most + most // 4
    summary = note.summary
    if summarize is not None and first:
        summary = await _summary(summarize, turns[: first + 1], summary)
    return Window(turns[first:], summary, StartNote(subject, turns[first].task, summary))


async def _summary(summarize: Summarize, turns: list[StoredTurn], earlier_summary: str) -> str:
    messages = msgspec.json.encode(history_to_summarize(turns, earlier_summary)).decode()
    try:
        return (await summarize(f"{messages}\n\n{_INSTRUCTION}")).strip() or earlier_summary
    except TaskFailed as error:
        if not is_refusal(error):
            raise
        # Every later turn would be refused too.
        return earlier_summary

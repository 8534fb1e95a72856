"""Keep a copy of an open turn up to date, by reading only the calls and notes that it has written."""

from collections.abc import Iterable
from datetime import datetime
from itertools import takewhile
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from wsaios.kernel.chats.parts import are_independent, shown_turn
from wsaios.kernel.chats.stored import AnswerNote, Note, StoredCall, StoredTurn, TurnUpdate
from wsaios.kernel.chats.turns import OPEN, ChatTurn, Part, ToolCall
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.tasks.live_text import TextPage
from wsaios.scheduler.api.chats import ChatAddress, turn_of
from wsaios.scheduler.requests import TurnRecords


class _Shown(NamedTuple):
    """The parts and the calls of a group. Sorting by `order` gives the order of `shown_turn`."""

    order: tuple[datetime, bool, str]
    parts: list[Part]
    calls: list[ToolCall]


class FollowedTurn:
    """Has a turn's calls and notes, by the ends of their keys. The pages of its live text say which are out of date.

    The records of one answer, or of a call that no model has asked for, are a *group*. Only the parts of the groups
    that have changed are computed again.
    """

    def __init__(self, chat: ChatAddress, task: int) -> None:
        self._chat = chat
        self._task = task
        self._calls: dict[str, StoredCall] = {}
        self._groups: dict[str, dict[str, StoredCall | Note]] = {}
        self._shown: dict[str, _Shown] = {}
        # As in `TextPage.written`. None stands for all records.
        self._unread: dict[str, bool] | None = None

    async def read(self, turn: ChatTurn, page: TextPage, *, with_children: bool) -> ChatTurn | None:
        """Return what has become of a turn by this page, or None if it has been deleted."""
        chat = self._chat
        if page.written is None or self._needs_whole(turn, page):
            self._unread = None
            return await turn_of(chat.ask, chat.tenant, chat.name, self._task)
        unread = None if self._unread is None else self._unread | page.written
        wanted = None if unread is None else [part for part, exists in unread.items() if exists]
        try:
            data = await chat.ask(TurnRecords(chat.tenant, chat.name, self._task, wanted, with_children))
        except UnknownTask:
            return None
        update = msgspec.json.decode(data, type=TurnUpdate)
        if update.waiting != turn.waiting:
            turn = replace(turn, waiting=update.waiting)
        # A call that is missing has moved to another key, which the next page names.
        if unread == {} or len(update.calls) + len(update.notes) < len(wanted or ()):
            self._unread = unread
            return turn
        self._unread = {}
        for name in self._store(update, outdated=list(self._calls) if unread is None else unread):
            self._shown[name] = _show(turn, self._groups[name])
        if are_independent(self._calls.values()):
            shown = sorted(self._shown.values(), key=lambda group: group.order)
        else:
            shown = [_show(turn, {part: value for group in self._groups.values() for part, value in group.items()})]
        parts = [part for group in shown for part in group.parts]
        calls = [call for group in shown for call in group.calls]
        return replace(turn, parts=_replaced_calls(turn) + parts, calls=calls)

    def _needs_whole(self, turn: ChatTurn, page: TextPage) -> bool:
        # A tool of a replaced turn writes to that turn's records.
        if page.state or turn.state != OPEN or any(earlier.is_finishing for earlier in turn.replaced):
            return True
        # A leader of release 0.17.0 never names any records, and doesn't know the request for them.
        return self._unread is None and not page.written

    def _store(self, update: TurnUpdate, outdated: Iterable[str]) -> set[str]:
        """Replace the calls with these keys, and return the names of the groups that have changed."""
        changed = set()
        for part in self._calls.keys() & outdated:
            name = _group_of(self._calls.pop(part))
            del self._groups[name][part]
            changed.add(name)
        self._calls |= update.calls
        for part, value in (update.calls | update.notes).items():
            name = _group_of(value)
            self._groups.setdefault(name, {})[part] = value
            changed.add(name)
        return changed


def _group_of(value: StoredCall | Note) -> str:
    return (value.answer or value.id) if isinstance(value, StoredCall) else value.subject


def _show(turn: ChatTurn, records: dict[str, StoredCall | Note]) -> _Shown:
    stored = StoredTurn(turn.task, turn.text, turn.files, turn.sent_at)
    order = (turn.sent_at, True, "")
    # The keys of notes follow those of calls, so an answer's time counts if there is one.
    for part, value in sorted(records.items()):
        if isinstance(value, StoredCall):
            stored.calls.append(value)
            order = (value.at or turn.sent_at, True, part)
        else:
            stored.notes.append(value)
        if isinstance(value, AnswerNote):
            order = (value.at, False, part)
    stored.calls.sort(key=lambda call: call.at or turn.sent_at)
    shown = shown_turn(stored)
    return _Shown(order, shown.parts, shown.calls)


def _replaced_calls(turn: ChatTurn) -> list[Part]:
    """Return the calls of the replaced turns, with which a turn's parts begin."""
    return list(takewhile(lambda part: isinstance(part, ToolCall) and part not in turn.calls, turn.parts))

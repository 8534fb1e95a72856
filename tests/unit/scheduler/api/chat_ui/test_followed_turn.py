"""A turn that is followed record by record equals one that is read whole."""

import random
from datetime import timedelta

import msgspec
import pytest
from msgspec.structs import replace

from tests.unit.kernel.chats.turns import START
from wsaios.kernel.chats import records
from wsaios.kernel.chats.parts import shown_turn
from wsaios.kernel.chats.stored import AnswerNote, ReadNote, StoredCall, StoredTurn
from wsaios.kernel.chats.turns import TurnPage
from wsaios.kernel.errors import UnknownTask
from wsaios.kernel.ports.ledger import Commit
from wsaios.kernel.reports.views import Why
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.live_text import TextCursor, TextPage, UnreadText
from wsaios.scheduler.api.chat_ui.followed_turn import FollowedTurn
from wsaios.scheduler.api.chats import ChatAddress
from wsaios.scheduler.requests import ChatTurns
from wsaios.scheduler.runtime.change_feed import ChangeFeed, TurnRevisions

TASK = 7
PREFIX = records.turn_prefix("ann", "T-1", TASK)


class Leader:
    """Commits the records of one turn, and has a reader who follows it."""

    def __init__(self):
        self.values = {records.MESSAGE: msgspec.json.encode(records.Message("Hi", [], START))}
        self.replaced = []
        self.waiting = None
        self.readings = []
        self.feed = ChangeFeed()
        self.revisions = self.feed.turns[TASK] = TurnRevisions()
        self.unread = UnreadText(TextCursor(TASK, revision=self.revisions.current))
        self.followed = FollowedTurn(ChatAddress(self.ask, None, "ann", "T-1", "", {}), TASK)
        self.turn = self.whole()

    def commit(self, values):
        commit = Commit(epoch=1, now_us=0)
        for part, value in values.items():
            self.values.pop(part, None)
            if value is None:
                commit.records += records.deleting(PREFIX + part)
            else:
                commit.records += records.writing(PREFIX + part, value)
                self.values[part] = msgspec.json.encode(value)
        self.feed.committed(commit, [])

    def announce(self):
        written = self.revisions.written_since(self.unread.cursor.revision)
        self.unread.add(TextPage(TextCursor(TASK, revision=self.revisions.current), written=written))

    async def read(self):
        self.turn = await self.followed.read(self.turn, self.unread.take(), with_children=False)
        return self.turn

    async def follow(self, values):
        self.commit(values)
        self.announce()
        return await self.read()

    def stored(self, parts=None):
        wanted = sorted(self.values.keys() if parts is None else self.values.keys() & parts)
        return [Record(PREFIX + part, self.values[part]) for part in wanted]

    def whole(self):
        return shown_turn(replace(records.turn_in(self.stored()), replaced=self.replaced))

    async def ask(self, request):
        if isinstance(request, ChatTurns):
            self.readings.append("whole")
            return msgspec.json.encode(TurnPage([self.whole()], None))
        if not self.values:
            raise UnknownTask("deleted")
        self.readings.append(request.parts)
        return msgspec.json.encode(records.update_in(self.stored(request.parts), self.waiting))


def begun(step, at=START, **fields):
    return {records.call_part(step): StoredCall(step, "look_up", {}, "begun", at=at, **{"id": step} | fields)}


def succeeded(step, at=START, fence=2, **fields):
    (call,) = begun(step, at, **fields).values()
    return {records.call_part(step): None, records.call_part(step, fence): replace(call, state="succeeded")}


def noted(note):
    return {records.note_part(note): note}


def commits_of(name, kind, now):
    """Yield the commits of an answer with its calls, or of calls that no model has asked for."""
    if kind == "answer":
        yield noted(AnswerNote(name, name, now(), call_ids=["a", "b"], text=f"Text {name}"))
        for state in (begun, succeeded):
            for position in (1, 0):
                yield state(f"{name}.{position}", now(), answer=name, position=position)
        yield noted(ReadNote(name, {0: "first", 1: "second"}))
        return
    yield begun(name, now())
    if kind == "nested":
        yield begun(f"{name}/inner", now())
        yield succeeded(f"{name}/inner", now())
    yield succeeded(name, now())
    if kind == "replayed":
        yield succeeded(name, now(), fence=3)
    yield noted(ReadNote(name, {0: "result"}))


@pytest.mark.parametrize("kinds", [["answer", "lone"], ["answer", "nested"], ["lone", "replayed"]])
@pytest.mark.parametrize("seed", range(10))
async def test_a_followed_turn_equals_a_whole_reading_however_commits_and_pages_interleave(kinds, seed):
    chance = random.Random(seed)
    leader = Leader()
    clock = [START]
    writers = [commits_of(f"s{number}", kinds[number % 2], lambda: clock[0]) for number in range(6)]
    call_count = 0
    while writers:
        clock[0] += timedelta(seconds=chance.randrange(2))
        writer = chance.choice(writers)
        if (values := next(writer, None)) is None:
            writers.remove(writer)
        leader.commit(values or {})
        is_announced = chance.random() < 0.6
        if is_announced:
            leader.announce()
        if chance.random() < 0.6:
            turn = await leader.read()
            assert not any("/" in part.step for part in turn.parts)
            assert len(turn.calls) >= call_count
            call_count = len(turn.calls)
            if is_announced:
                assert turn.parts == leader.whole().parts
                assert {call.id: call for call in turn.calls} == {call.id: call for call in leader.whole().calls}


async def test_only_new_records_are_read_until_something_else_changes():
    leader = Leader()
    await leader.follow({})
    await leader.follow(begun("a"))
    await leader.follow(begun("b"))
    await leader.follow(succeeded("b"))
    leader.waiting = Why("", "queued", "limit", "", START)
    assert (await leader.follow({})).waiting == leader.waiting
    assert leader.readings == ["whole", None, [records.call_part("b")], [records.call_part("b", 2)], []]

    leader.commit(succeeded("a"))
    leader.feed.missed()
    await leader.follow({})
    assert await leader.follow(begun("c")) == replace(leader.whole(), waiting=leader.waiting)
    assert (await leader.follow({records.END: records.Ending("cancelled")})).state == "cancelled"
    await leader.follow(succeeded("c"))
    assert leader.readings[5:] == ["whole", None, "whole", "whole"]


async def test_the_calls_of_a_replaced_turn_stay_first_and_are_read_while_they_may_finish():
    leader = Leader()
    old = StoredTurn("old", "Hi", [], START, list(begun("old").values()), "cancelled", is_finishing=True)
    leader.replaced = [old]
    leader.turn = leader.whole()
    old.calls = [replace(old.calls[0], state="succeeded")]
    old.is_finishing = False
    for step in "abc":
        assert await leader.follow(begun(step)) == leader.whole()
    assert leader.readings == ["whole", None, [records.call_part("c")]]


async def test_a_deleted_turn_is_gone():
    leader = Leader()
    await leader.follow(begun("a"))
    leader.values.clear()
    assert await leader.read() is None


def test_a_revision_of_another_leader_names_no_records():
    revisions = TurnRevisions()
    assert [revisions.written_since(revisions.current + step) for step in (-1, 0, 1)] == [None, {}, None]

"""Draw the turns to try from the real ledger, and read all that their copies need."""

import random
from collections.abc import Container, Iterator
from dataclasses import dataclass
from datetime import datetime
from itertools import islice

import msgspec

from wsaios.definitions.chats import turn_matcher
from wsaios.definitions.search_conditions import decode_fields
from wsaios.kernel.chats import records
from wsaios.kernel.chats.parts import shown_turn
from wsaios.kernel.chats.stored import StoredTurn, short_digest
from wsaios.kernel.chats.turns import ChatEntry, NewMessage
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import STEPS, StepRecord, decode_step, prefix_of
from wsaios.kernel.functions.step_names import OPEN_TURNS
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.message import option
from wsaios.kernel.ports.ledger import Reads, RecordsByKey, RecordsUnder
from wsaios.kernel.storage.blobs import CHUNKS
from wsaios.kernel.storage.chunks import chunk_keys, tenant_key
from wsaios.kernel.storage.record import Record, RecordChange
from wsaios.sdk.admin.maintenance import reading_of
from wsaios.sdk.trying.messages import Plan


@dataclass
class Copy:
    """A stored turn, and what it takes to send its message again.

    Attributes:
        records: Those of the chat before the turn, with all files.
        steps: Those of the turn, unless its task has been pruned.
    """

    tenant: str
    handler: str
    turn: StoredTurn
    message: NewMessage
    records: list[RecordChange]
    steps: list[StepRecord]


def read_sample(ledger: str, plan: Plan, handlers: Container[str]) -> list[Copy]:
    """Return one turn from each of some random chats. A chat's turns aren't independent, as the interval needs."""
    with reading_of(ledger) as reads:
        index = reads.asked(RecordsUnder(records.INDEX, (plan.tenant and tenant_key(plan.tenant),), 0)).records
        chats = [msgspec.json.decode(record.value, type=ChatEntry) for record in index]
        own = [chat for chat in chats if plan.handler or chat.handler in handlers]
        if chats and not own:
            names = ", ".join(sorted({chat.handler for chat in chats}))
            raise InvalidInput(option("handler"), f"{plan.app} lacks the chats' handlers ({names:.200}); name another")
        own.sort(key=lambda chat: short_digest(chat.tenant, chat.name))
        copies = list(islice(filter(None, (_copy_of(reads, chat, plan) for chat in own)), plan.sample))
    if not copies:
        raise InvalidInput("turns", "no turn that has succeeded or failed matches; `wsaios chat list` shows the chats")
    return copies


def _copy_of(reads: Reads, chat: ChatEntry, plan: Plan) -> Copy | None:
    """Return a random one of the chat's turns that match, if there is any."""
    if plan.turns.since is not None and chat.last_sent_at < plan.turns.since:
        return None
    prefix = records.chat_prefix(chat.tenant, chat.name)
    stored = records.by_turn(reads.asked(RecordsUnder(records.CHATS, (prefix,), 0)).records)
    turns = [records.turn_in(parts) for parts in stored]
    annotations = reads.asked(RecordsByKey(records.CHAT_METADATA, (prefix,), 0)).records
    chat_fields = decode_fields(annotations[0].value) if annotations else {}
    is_wanted = turn_matcher(plan.turns)
    ended = (position for position, turn in enumerate(turns) if turn.state == "succeeded" or turn.has_failed)
    wanted = (position for position in ended if is_wanted(turns[position], chat_fields))
    overtaking = set(_overtaking(turns))
    # Only the steps of such a turn have the history that it read.
    matches = [position for position in wanted if position not in overtaking or _steps(reads, turns[position])]
    if not matches:
        return None
    position = random.Random(prefix).choice(matches)  # noqa: S311  # a sample
    turn = turns[position]
    turn.fill_usage()
    replaces = records.decode_message(stored[position][0].value).replaces
    message = NewMessage(chat.name, turn.text, turn.files, replaces=replaces, metadata=turn.metadata)
    files = {file for earlier in turns[:position] for file in shown_turn(earlier).all_files} | set(turn.files)
    keys = (key for file in files for key in chunk_keys(tenant_key(chat.tenant, file.blob_name), file.size_bytes))
    steps = _steps(reads, turn)
    copied = {
        CHUNKS: reads.asked(RecordsByKey(CHUNKS, tuple(keys), 0)).records,
        records.CHATS: list(_as_read(stored[:position], steps)),
        records.CHAT_METADATA: annotations,
    }
    changes = [RecordChange(name, record.key, record.value) for name, part in copied.items() for record in part]
    return Copy(chat.tenant, plan.handler or chat.handler, turn, message, changes, steps)


def _steps(reads: Reads, turn: StoredTurn) -> list[StepRecord]:
    stored = reads.asked(RecordsUnder(STEPS, (prefix_of(decode(turn.task)),), 0)).records
    return [decode_step(record.value) for record in stored]


def _overtaking(turns: list[StoredTurn]) -> Iterator[int]:
    """Yield the positions of the turns that were sent before an earlier turn's approval had its outcome."""
    outcome_times: list[datetime] = []
    for position, turn in enumerate(turns):
        if outcome_times := [at for at in outcome_times if at > turn.sent_at]:
            yield position
        outcome_times += [call.at for call in turn.calls if call.needs_approval and call.at]


def _as_read(earlier: list[list[Record]], steps: list[StepRecord]) -> Iterator[Record]:
    """Yield the records of the earlier turns. Those that waited for an approval are as they were at that time."""
    kept = [step.result for step in steps if step.name.endswith(OPEN_TURNS) and step.result]
    open_turns = msgspec.json.decode(msgspec.json.decode(kept[0]), type=dict[str, StoredTurn]) if kept else {}
    for message, *others in earlier:
        yield message
        if (turn := open_turns.get(encode(records.task_of(message.key)))) is None:
            yield from others
            continue
        prefix = message.key.removesuffix(records.MESSAGE)
        calls = {records.call_part(call.step, number): call for number, call in enumerate(turn.calls)}
        notes = {records.note_part(note): note for note in turn.notes}
        yield from (Record(prefix + part, msgspec.json.encode(value)) for part, value in (calls | notes).items())

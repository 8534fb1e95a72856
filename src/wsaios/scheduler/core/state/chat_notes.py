"""Store a turn's notes about a request to a model, in the commits that start and end the request's step."""

from wsaios.kernel.chats import records
from wsaios.kernel.chats.answers import note_of_answer
from wsaios.kernel.chats.stored import Note, ReadNote
from wsaios.kernel.functions.durable import Durable, StepRecord
from wsaios.kernel.reports.views import moment
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.tasks.task import Task
from wsaios.scheduler.core.state.blob_uses import record_use
from wsaios.scheduler.core.state.task_table import TaskTable


def note_request(table: TaskTable, parent: Task, child: Durable, note: ReadNote | None) -> None:
    """If a task that calls a model is a turn, store the results that it sends, and have the answer noted later."""
    if parent.body.durable is None or not parent.body.durable.chat:
        return
    tenant = table.shards[parent.shard].tenant
    child.turn_prefix = records.turn_prefix(tenant, parent.body.durable.chat, parent.id)
    if note is not None:
        store_note(table, child.turn_prefix, note)
        blob_keys = [tenant_key(tenant, file.blob_name) for files in note.files.values() for file in files]
        record_use(table.commit, records.HELD_BY_CHAT + child.turn_prefix + records.note_part(note), blob_keys)


def note_answer(table: TaskTable, child: Durable, model: str, step: StepRecord) -> None:
    """Store what a turn keeps of a model's answer, unless the turn has ended without waiting for it."""
    if table.order_queues.keeps_turn(child.parent):
        return
    if (note := note_of_answer(step, model, moment(table.now_us))) is not None:
        store_note(table, child.turn_prefix, note)


def store_note(table: TaskTable, turn_prefix: str, note: Note) -> None:
    """Store a note, in place of an earlier one about the same subject."""
    table.commit.records += records.writing(turn_prefix + records.note_part(note), note)

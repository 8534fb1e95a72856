"""Show an approver what a chat's user has written since the turn that asks."""

from typing import Final

from msgspec.structs import replace

from wsaios.kernel.chats import records
from wsaios.kernel.chats.cuts import cut_text
from wsaios.kernel.chats.earlier_turns import last_turns
from wsaios.kernel.functions.durable import LaterMessage, WaitView
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.storage.record import Record
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.records import RecordService

_MAX_MESSAGES: Final = 50
_MAX_CHARS: Final = 2000
_PAGE_RECORDS: Final = 100


async def with_later_messages(waits: list[WaitView], reads: AsyncReads, stored: RecordService) -> list[WaitView]:
    """Return these waits, with the chats and the later messages of those that belong to turns."""
    views = await reads.tasks_by_id(list({decode(wait.task) for wait in waits})) if waits else []
    chats = {encode(view.row.id): view.row.body.durable.chat for view in views if view.row.body.durable is not None}
    waits = [replace(wait, chat=chats.get(wait.task, "")) for wait in waits]
    keys = {wait.task: records.chat_prefix(wait.tenant, wait.chat) for wait in waits if wait.chat}
    last = last_turns(await stored.get(records.INDEX, list(set(keys.values())))) if keys else {}
    later = {
        task: await _messages_after(stored, key, decode(task))
        for task, key in keys.items()
        if last.get(key, 0) > decode(task)
    }
    return [replace(wait, later_messages=later.get(wait.task, [])) for wait in waits]


async def _messages_after(stored: RecordService, chat_prefix: str, task: int) -> list[LaterMessage]:
    messages: list[LaterMessage] = []
    before = ""
    while page := await stored.scan(records.CHATS, chat_prefix, before, _PAGE_RECORDS, descending=True):
        for record in page:
            if records.task_of(record.key) <= task or len(messages) == _MAX_MESSAGES:
                return messages
            if records.part_of(record.key) == records.MESSAGE:
                messages.insert(0, _message_in(record))
        before = page[-1].key
    return messages


def _message_in(record: Record) -> LaterMessage:
    message = records.decode_message(record.value)
    names = [file.name for file in message.files]
    return LaterMessage(encode(records.task_of(record.key)), cut_text(message.text, _MAX_CHARS), names, message.sent_at)

"""Delete a chat."""

import asyncio
from typing import Final

import msgspec

from wsaios.definitions.chats import check_chat
from wsaios.kernel.chats import records
from wsaios.kernel.chats.turns import ChatInfo
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.functions.durable import end_of
from wsaios.kernel.ids import decode
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.order_keys import QUEUES, task_in
from wsaios.scheduler import requests
from wsaios.scheduler.service.chats.writing import ChatWriter
from wsaios.scheduler.service.storage.records import RecordService

_WAIT_S: Final = 40.0
_POLL_S: Final = 0.05
_PAGE: Final = 500


class ChatDeletion:
    """Stops the turns of a chat, deletes their records, and leaves their files to the pruning."""

    def __init__(self, writer: ChatWriter, record_service: RecordService) -> None:
        self._writer = writer
        self._records = record_service

    async def delete(self, request: requests.DeleteChat) -> int:
        """Delete the turns that a chat has now, and return their number. Repeating it completes an interrupted one.

        Raises:
            NotPossible: a tool of a stopped turn is still running.
        """
        tenant = check_chat(request.tenant, request.chat)
        prefix = records.chat_prefix(tenant, request.chat)
        if not (last_task := await self._last_task(prefix)):
            return 0
        await self._writer.cancel_turns(tenant, request.chat, last_task + 1, "its chat was deleted")
        await self._wait_for_tools(tenant, request.chat, last_task)
        count = await self._delete_turns(prefix, end_of(records.turn_prefix(tenant, request.chat, last_task)))
        if await self._last_task(prefix) == last_task:
            await self._records.write([RecordChange(records.INDEX, prefix, None)])
        return count

    async def _last_task(self, prefix: str) -> int:
        listed = await self._records.get(records.INDEX, [prefix])
        return decode(msgspec.json.decode(listed[0].value, type=ChatInfo).last_task) if listed else 0

    async def _wait_for_tools(self, tenant: str, chat: str, last_task: int) -> None:
        """Wait until no stopped turn keeps its place in the queue, and so could still record a result."""
        queue = f"{records.queue_of(tenant, chat)}/"
        for _ in range(round(_WAIT_S / _POLL_S)):
            first = await self._records.scan(QUEUES, queue, "", 1, descending=False)
            if not first or task_in(first[0].value) > last_task:
                return
            await asyncio.sleep(_POLL_S)
        raise NotPossible("delete", f"the chat {chat!r}", "still running a tool", "try again when that has ended")

    async def _delete_turns(self, prefix: str, before: str) -> int:
        """Delete the last records first, so that the others stay readable."""
        count = 0
        while page := await self._records.scan(records.CHATS, prefix, before, _PAGE, descending=True):
            changes = [change for record in page for change in records.deleting(record.key)]
            for record in page:
                if records.part_of(record.key) == records.MESSAGE:
                    count += 1
                    holder = records.HELD_BY_CHAT + record.key.removesuffix(records.MESSAGE)
                    changes.append(RecordChange(blobs.USES, holder, None))
            await self._records.write(changes)
        return count

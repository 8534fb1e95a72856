"""Change the metadata of a chat or a turn."""

from functools import partial

import msgspec

from wsaios.kernel.chats import records
from wsaios.kernel.chats.metadata import merged_metadata
from wsaios.kernel.errors import InvalidInput, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import Annotate
from wsaios.kernel.ports.ledger import QueryResult, RecordsByKey
from wsaios.scheduler.core.durable.store import Store
from wsaios.scheduler.core.state.task_table import TaskTable


class ChatMetadata:
    """Merges values into stored metadata.

    No deletion runs between the answer to a query and the commit that follows from it. Metadata is only written for a
    chat or a turn that is in that answer, so it can't outlive them.
    """

    def __init__(self, table: TaskTable, store: Store) -> None:
        self._table = table
        self._store = store

    def annotate(self, event: Annotate) -> None:
        """Merge an event's values, and reply once they are stored."""
        if event.task:
            prefix = records.turn_prefix(event.tenant, event.chat, event.task)
            owner = RecordsByKey(records.CHATS, (prefix + records.MESSAGE,), 0)
            collection = records.CHATS
            key = prefix + records.METADATA
        else:
            key = records.chat_prefix(event.tenant, event.chat)
            owner = RecordsByKey(records.INDEX, (key,), 0)
            collection = records.CHAT_METADATA
        self._store.ask([owner, RecordsByKey(collection, (key,), 0)], partial(self._merge, event, collection, key))

    def _merge(self, event: Annotate, collection: str, key: str, owner: QueryResult, stored: QueryResult) -> None:
        if not owner.records:
            unknown = UnknownTask(encode(event.task)) if event.task else InvalidInput("chat", "it has no messages")
            self._table.reply(event.token, error=unknown)
            return
        values = [value for _, value in self._store.records_in(stored, collection, event.task, key)]
        try:
            metadata = merged_metadata(msgspec.json.decode(values[0]) if values else {}, event.values)
        except InvalidInput as error:
            self._table.reply(event.token, error=error)
            return
        for change in records.writing(key, metadata, collection):
            self._store.put(change.collection, event.task, key, change.value)
        self._table.reply(event.token)

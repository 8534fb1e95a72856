"""The texts that the ledger keeps with a batch or a run, so that no later command parses the documents again."""

from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import RecordChange

STORED_TEXTS: Final = "document_texts"
"""The collection of records that has each `StoredText`, under its tenant and its key."""
TEXTS_BY_WORK: Final = "document_texts.work"
"""The collection that tells with which batch or run a text is deleted: ``ID/KEY``, without a value."""
TEXTS_PER_REQUEST: Final = 100
TEXT_BYTES_PER_REQUEST: Final = 3 << 20
"""A request or an answer ends once it has this much. A text that is larger by itself is not stored."""


class StoredText(msgspec.Struct, frozen=True, array_like=True):
    """What was read from one file.

    Attributes:
        key: A digest of the file, the reading options and its reader's revision. For the text that one batch or
            run was given, it is ``ID/DIGEST``, and the digest leaves out the revision.
        details: The reader's own data: its notes, and the text unless a row has it.
        row: The 1-based row of the batch, or of the run's input, that has the text, or 0.
        column: The column of that row.
        text: That cell. Only an answer has it.
    """

    key: str
    details: bytes
    row: int = 0
    column: str = ""
    text: str = ""


class TextEntry(msgspec.Struct, frozen=True, array_like=True):
    """The value of a record in `STORED_TEXTS`.

    Attributes:
        work: The id of its batch or run.
        stored: What was read from the document, without the text itself.
        task: The task id of the batch's row that has the text, or 0.
        input_name: The run's input that has the text, or empty.
    """

    work: str
    stored: StoredText
    task: int = 0
    input_name: str = ""


def text_records(tenant: str, entry: TextEntry) -> list[RecordChange]:
    """Return the records that store an entry until its batch or run is deleted."""
    key = tenant_key(tenant, entry.stored.key)
    value = msgspec.msgpack.encode(replace(entry, stored=replace(entry.stored, text="")))
    return [RecordChange(STORED_TEXTS, key, value), text_link(entry.work, key, b"")]


def text_link(work: str, key: str, value: bytes | None) -> RecordChange:
    """Return the record that ties a text to its batch or run, for pruning. A `value` of None deletes it."""
    return RecordChange(TEXTS_BY_WORK, f"{work}/{key}", value)

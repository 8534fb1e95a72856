"""The texts that the ledger keeps with a batch or a run, so that no later command parses the documents again."""

from typing import Final

import msgspec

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

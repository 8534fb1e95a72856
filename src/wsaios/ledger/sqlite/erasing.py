"""Remove what SQLite leaves of deleted rows in a ledger's files.

With ``secure_delete``, SQLite overwrites a deleted row, but two kinds of copies remain. The write-ahead log holds
earlier versions of pages until it is truncated. And a row that once moved to another page can leave a copy in the
unused part of the first, which only VACUUM removes. VACUUM also removes what releases without ``secure_delete`` left.

The log is emptied after every erasure, deletion and round of pruning. The ledger is rewritten:

- always, by ``ledger prune``, or by ``batch delete`` or ``erase`` with no scheduler running;
- up to 128 MiB, after any other erasure or deletion, and when a scheduler stops that has pruned, deleted a file or
  erased the body of a gateway request. Above 2 MiB, the deletions of chats within ten minutes share one rewrite;
- up to 2 MiB, after a round of pruning.
"""

from contextlib import suppress
from typing import Final

import apsw

from wsaios.ledger.sqlite.connection import BUSY_MS

SMALL_BYTES: Final = 128 << 20
"""The most data that a scheduler rewrites by itself, because it commits nothing meanwhile."""
TINY_BYTES: Final = 2 << 20
"""The most data whose rewrite takes no longer than a deletion does, so that there is no reason to put it off."""


def used_bytes(connection: apsw.Connection) -> int:
    """Return the size of the pages that hold data."""
    pages = int(connection.pragma("page_count") or 0) - int(connection.pragma("freelist_count") or 0)
    return pages * int(connection.pragma("page_size") or 0)


def rewrite(connection: apsw.Connection) -> None:
    """Write the database anew, without free space, in one transaction. The file changes once the log is emptied."""
    connection.pragma("temp_store", "MEMORY" if used_bytes(connection) <= SMALL_BYTES else "FILE")
    try:
        connection.execute("VACUUM")
    except apsw.Error:
        with suppress(apsw.Error):
            empty_log(connection, 0)  # the unfinished copy in the log may have filled the disk
        raise
    finally:
        connection.pragma("temp_store", "MEMORY")


def empty_log(connection: apsw.Connection, wait_ms: int) -> bool:
    """Merge the log into the file and truncate it. Return False if a reader still needs it after `wait_ms`."""
    connection.set_busy_timeout(wait_ms)
    try:
        connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
    except apsw.BusyError:
        return False
    finally:
        connection.set_busy_timeout(BUSY_MS)
    return True

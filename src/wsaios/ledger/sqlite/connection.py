"""Open SQLite connections, and translate SQLite errors into ledger errors."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, Literal

import apsw
import msgspec

from wsaios.kernel.errors import LedgerBroken, LedgerUnavailable, OperatorError
from wsaios.ledger.sqlite.forks import inherited, register
from wsaios.system import files, shell

Synchronous = Literal["FULL", "NORMAL", "OFF"]
BUSY_MS: Final = 5_000
CHECKPOINT_PAGES: Final = 4_000
_CACHE_KIB: Final = 16_384
_MODE_OFFSET: Final = 18
_WITHOUT_LOG: Final = b"\x01\x01"
"""What a file's header has at `_MODE_OFFSET` until it is switched to write-ahead logging."""
_TRANSLATIONS: Final[tuple[tuple[type[apsw.Error], type[LedgerBroken | LedgerUnavailable], str], ...]] = (
    (apsw.NotADBError, LedgerBroken, "it is not a SQLite database; choose another file"),
    (apsw.CorruptError, LedgerBroken, "the file is damaged; restore it from a backup with `wsaios ledger restore`"),
    (apsw.ConstraintError, LedgerBroken, "a database constraint was violated; nothing was written"),
    (apsw.FullError, LedgerUnavailable, "the disk is full; free some space"),
    (apsw.ReadOnlyError, LedgerUnavailable, "it cannot be written; check the permissions of the file and its folder"),
    (apsw.CantOpenError, LedgerUnavailable, "it cannot be opened; check that it is a file and check its permissions"),
    (apsw.IOError, LedgerUnavailable, "it cannot be read or written; check that it is a file and check the disk"),
    (apsw.BusyError, LedgerUnavailable, "another program has locked the database file; end its transaction"),
    (apsw.LockedError, LedgerUnavailable, "another program has locked the database file; end its transaction"),
)


def connect(path: Path | None, synchronous: Synchronous = "FULL") -> apsw.Connection:
    """Open a read-write connection, to an in-memory database if `path` is None. Nothing is written to the file yet.

    Raises:
        LedgerUnavailable: this process was forked while the file was open.
    """
    if path is not None:
        _create_private(path)
    connection = apsw.Connection(":memory:") if path is None else _open(path)
    connection.set_busy_timeout(BUSY_MS)
    try:
        connection.pragma("synchronous", synchronous)  # the first read of the file
    except apsw.Error:
        connection.close()  # Windows cannot delete or replace a file that is open
        raise
    # On macOS a plain fsync leaves the data in the drive's cache. Other systems ignore this.
    connection.pragma("fullfsync", value=True)
    connection.pragma("secure_delete", value=True)
    connection.pragma("cache_size", -_CACHE_KIB)
    connection.pragma("temp_store", "MEMORY")
    connection.pragma("mmap_size", 0)
    return connection


def write_ahead(connection: apsw.Connection) -> None:
    """Switch to write-ahead logging. This connection is the only one that checkpoints the log into the file."""
    connection.pragma("journal_mode", "WAL")
    connection.pragma("wal_autocheckpoint", CHECKPOINT_PAGES)
    # Reuse the log from its start instead of truncating it: a file that does not grow syncs faster.
    connection.pragma("journal_size_limit", -1)


@contextmanager
def write_transaction(connection: apsw.Connection) -> Iterator[None]:
    """Commit the block's writes, or roll them back if it raises.

    Never write inside ``with connection``: apsw then holds the GIL while the commit waits for readers or for the disk.
    A reader in another thread cannot finish meanwhile, so the commit times out.
    """
    connection.execute("BEGIN IMMEDIATE")
    try:
        yield
        connection.execute("COMMIT")
    except BaseException:
        with suppress(apsw.Error):  # after some errors, SQLite has rolled back already
            connection.execute("ROLLBACK")
        raise


def connect_reader(path: Path) -> apsw.Connection:
    """Open a read-only connection. Like `connect`, it refuses a file that was open when this process was forked."""
    connection = _open(path, apsw.SQLITE_OPEN_READONLY)
    connection.set_busy_timeout(BUSY_MS)
    connection.pragma("query_only", value=True)
    connection.pragma("mmap_size", 0)
    return connection


def file_at(ledger: str, path: Path) -> tuple[int, int] | None:
    """Return the (device, inode) of the file at `path`, or None if there is no such file.

    Raises:
        LedgerUnavailable: `stat` failed for another reason.
    """
    try:
        status = path.stat()
    except FileNotFoundError, NotADirectoryError:
        return None
    except OSError as error:
        raise LedgerUnavailable(ledger, f"cannot access {path}: {error.strerror}") from error
    return status.st_dev, status.st_ino


@contextmanager
def translated(ledger: str, path: Path | None = None) -> Iterator[None]:
    """Translate SQLite and row decoding errors into ledger errors. With `path`, also diagnose an unwritable folder."""
    try:
        yield
    except apsw.Error as error:
        if path is not None and isinstance(error, (apsw.CantOpenError, apsw.ReadOnlyError)):
            _check_folder(ledger, path.parent, error)
        raise to_ledger_error(ledger, error) from error
    except msgspec.DecodeError as error:
        raise LedgerBroken(ledger, f"a row cannot be read ({error}); restore the file from a backup") from error


def _create_private(path: Path) -> None:
    """Create the file, if it is new, so that only its owner can read it. Only on POSIX do SQLite's logs follow it."""
    # Never open an existing file: closing the descriptor would release this process's SQLite locks on it. If
    # the file cannot be created, SQLite reports why.
    with suppress(OSError):
        os.close(files.create_private(path))


def _open(path: Path, flags: int = apsw.SQLITE_OPEN_READWRITE | apsw.SQLITE_OPEN_CREATE) -> apsw.Connection:
    if inherited(path):
        reason = "this process was forked while the file was open and cannot use it; use it in a new process"
        raise LedgerUnavailable(str(path), reason)
    if _has_foreign_log(path):
        command = f"wsaios ledger restore BACKUP --ledger {shell.quote(str(path))}"
        reason = f"a backup was copied over it, and {path.name}-wal belongs to the replaced ledger; run: {command}"
        raise LedgerBroken(str(path), reason)
    connection = apsw.Connection(str(path), flags=flags)
    register(connection, path)
    return connection


def _has_foreign_log(path: Path) -> bool:
    """Return whether the file is a backup, which has never had a log, beside a log that SQLite would apply to it."""
    with suppress(OSError, apsw.Error):  # without a log there is no mix, and opening the file reports the rest
        if Path(f"{path}-wal").stat().st_size:
            # Through SQLite, because closing any other descriptor would release this process's locks on the file.
            file = apsw.VFSFile("", str(path), [apsw.SQLITE_OPEN_MAIN_DB | apsw.SQLITE_OPEN_READONLY, 0])
            try:
                return file.xRead(len(_WITHOUT_LOG), _MODE_OFFSET) == _WITHOUT_LOG
            finally:
                file.xClose()
    return False


def _check_folder(ledger: str, folder: Path, error: apsw.Error) -> None:
    # Even a reader must create the log's index file in this folder, and SQLite's error does not name that as the cause.
    if why := files.why_unwritable(folder):
        raise LedgerUnavailable.unwritable(ledger, folder, why) from error


def to_ledger_error(ledger: str, error: apsw.Error) -> OperatorError:
    """Convert a SQLite error into a ledger error that names the cause and, if known, the remedy."""
    for kind, wrap, reason in _TRANSLATIONS:
        if isinstance(error, kind):
            return wrap(ledger, f"{reason} ({error})")
    return LedgerUnavailable(ledger, f"SQLite error: {error}")

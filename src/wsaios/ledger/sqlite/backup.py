"""Online backup: copy a consistent snapshot of a SQLite ledger while its leader keeps running."""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import apsw

from wsaios.kernel.errors import InvalidInput, LedgerBroken
from wsaios.ledger.location import Location, files_of, resolve_path
from wsaios.ledger.sqlite.connection import connect_reader, to_ledger_error, translated
from wsaios.ledger.sqlite.erasing import used_bytes
from wsaios.ledger.sqlite.schema import APPLICATION_ID, reject_unfinished_copy
from wsaios.system import files

Advance = Callable[[int, int], None]
PAUSE_S: Final = 0.005
_STEP_BYTES: Final = 1 << 20
_SYNC_BYTES: Final = 32 << 20
_REPORT_INSTRUCTIONS: Final = 100
_PARTIAL: Final = ".partial"
_LOGS: Final = ("-wal", "-journal")


def backup(location: Location, file: str, advance: Advance) -> int:
    """Back up a ledger to `file` and return the size of the backup in bytes. The file appears atomically.

    `advance` is called after each step with the bytes copied so far and the total.

    Raises:
        InvalidInput: `file` is not an acceptable or writable destination.
        LedgerBroken, LedgerUnavailable: the ledger cannot be read, or the backup cannot be written.
    """
    ledger = location.path
    if ledger is None:
        raise ValueError("only a ledger in a file can be copied")
    target = _destination(ledger, file)
    with translated(location.name, ledger):
        source = connect_reader(ledger)
    try:
        with translated(location.name, ledger):
            if source.pragma("application_id") != APPLICATION_ID:
                raise LedgerBroken(location.name, "it is a SQLite database of another program; choose another file")
            reject_unfinished_copy(source, location.name)
        partial = _with_suffix(target, _PARTIAL)
        with _temporary_file(partial) as fd:
            try:
                _copy(source, partial, fd, advance)
            except apsw.Error as error:
                at_fault = location.name if isinstance(error, apsw.CorruptError) else str(target)
                raise to_ledger_error(at_fault, error) from error
            except OSError as error:
                raise InvalidInput("FILE", f"cannot write {partial}: {error.strerror}") from error
            _publish(partial, target)
    finally:
        source.close(force=True)
    return target.stat().st_size


def _destination(ledger: Path, file: str) -> Path:
    """Validate the backup's destination and return its path, with symbolic links resolved."""
    if not file or "\0" in file or "://" in file or file.endswith(os.sep):
        raise InvalidInput("FILE", f"{file!r} is not a file name; choose a new file, such as work-copy.db")
    target = resolve_path(file, "FILE")
    if target in files_of(ledger):
        raise InvalidInput("FILE", f"{file!r} is the ledger itself or one of its files; choose another file")
    if ledger in {_with_suffix(target, _PARTIAL), *files_of(target)}:
        raise InvalidInput("FILE", f"a backup to {file!r} would also use the name {ledger.name!r}; choose another file")
    if os.path.lexists(target):
        raise _exists_error(target)
    for log in (_with_suffix(target, end) for end in _LOGS):
        # SQLite would replay a leftover log into the backup. An empty log is harmless: merely reading a ledger leaves
        # one.
        if log.exists() and log.stat().st_size:
            raise InvalidInput("FILE", f"{log} is left over from another database; remove it, or choose another file")
    if not target.parent.is_dir():
        raise InvalidInput("FILE", f"folder {target.parent} does not exist; create it, or choose another")
    return target


def _with_suffix(path: Path, end: str) -> Path:
    return path.with_name(path.name + end)


def _exists_error(target: Path) -> InvalidInput:
    return InvalidInput("FILE", f"{target} already exists; remove it, or choose another file")


@contextmanager
def _temporary_file(partial: Path) -> Iterator[int]:
    """Yield the descriptor of a new, locked temporary file that replaces any leftover one, and delete it afterwards."""
    fd = _open_empty(partial)
    try:
        os.chmod(fd if os.chmod in os.supports_fd else partial, 0o600)  # noqa: PTH101
        yield fd
    finally:
        files.remove(partial)
        files.remove(_with_suffix(partial, "-journal"))
        os.close(fd)


def _open_empty(partial: Path) -> int:
    while True:
        try:
            fd = files.open_for_lock(partial, follow=False)
        except OSError as error:
            raise InvalidInput("FILE", f"cannot write {partial}: {error.strerror}") from error
        if not files.try_lock(fd):
            os.close(fd)
            raise InvalidInput("FILE", f"another backup is writing {partial}; choose another file")
        if _is_same_file(fd, partial):
            if not os.fstat(fd).st_size:
                return fd
            # Unlink it instead of truncating it: if a backup was killed at the very end, this is a hard link to its
            # finished copy.
            partial.unlink()
        os.close(fd)


def _is_same_file(fd: int, path: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(fd), path.lstat())
    except FileNotFoundError:
        return False


def _copy(source: apsw.Connection, partial: Path, fd: int, advance: Advance) -> None:
    """Write the rows of one snapshot of the ledger to a new file, and sync it to disk.

    Unlike a copy of the pages, the file has nothing of deleted rows. It is also not in write-ahead mode, which is how
    `connect` recognizes a backup that was copied over a ledger.
    """
    total = used_bytes(source)
    reported = 0
    synced = 0

    def report() -> bool:
        nonlocal reported, synced
        written = os.fstat(fd).st_size
        if written - reported >= _STEP_BYTES:
            reported = written
            advance(min(written, total), total)
            if written - synced >= _SYNC_BYTES:
                # Sync as we go, so that one large final sync does not delay the leader's commits.
                synced = written
                files.sync_data(fd)
            time.sleep(PAUSE_S)
        return False

    source.pragma("query_only", value=False)  # the connection itself stays read-only
    source.set_progress_handler(report, _REPORT_INSTRUCTIONS)
    source.execute("VACUUM INTO ?", (str(partial),))
    advance(total, total)
    files.sync_data(fd)


def _publish(partial: Path, target: Path) -> None:
    """Give the finished backup its final name, unless a file with that name has appeared meanwhile."""
    try:
        # Unlike a rename, a link never replaces a file.
        os.link(partial, target)
    except FileExistsError:
        raise _exists_error(target) from None
    except OSError:
        # The file system does not support hard links.
        if os.path.lexists(target):
            raise _exists_error(target) from None
        partial.rename(target)
    with suppress(OSError):
        files.sync(target.parent)

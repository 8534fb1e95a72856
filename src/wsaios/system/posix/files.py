"""Lock, sync and replace files."""

import errno
import fcntl
import os
from contextlib import suppress
from pathlib import Path


def open_for_lock(path: Path, *, new: bool = False, follow: bool = True) -> int:
    """Open or create a file to read, write and lock. With `new`, it must not exist yet."""
    return os.open(path, os.O_RDWR | os.O_CREAT | (os.O_EXCL if new else 0) | (0 if follow else os.O_NOFOLLOW), 0o600)


def create_private(path: Path) -> int:
    """Create a file that only this user can open."""
    return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    """Lock a file until it is closed or the process dies. Return False if another lock is in the way."""
    # Every release uses `flock`, which other kinds of lock do not exclude.
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def unlock(descriptor: int) -> None:
    """Release a lock, even if a forked process shares the descriptor."""
    fcntl.flock(descriptor, fcntl.LOCK_UN)


def sync_data(descriptor: int) -> None:
    """Wait until the file's data would survive a power failure."""
    # On macOS, fsync leaves the data in the drive's cache. Not every file system supports the alternative.
    if full_sync := getattr(fcntl, "F_FULLFSYNC", 0):
        with suppress(OSError):
            fcntl.fcntl(descriptor, full_sync)
            return
    getattr(os, "fdatasync", os.fsync)(descriptor)


def sync(path: Path) -> None:
    """Flush a file or a folder to disk."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def replace(source: Path, target: Path) -> None:
    """Rename `source` to `target` atomically."""
    source.replace(target)


def remove(path: Path) -> None:
    """Delete a file if it exists."""
    path.unlink(missing_ok=True)


def file_id(path: Path, *, follow: bool = True) -> str:
    """Return the file's device and inode, or an empty string if the file is missing."""
    try:
        status = path.stat(follow_symlinks=follow)
    except OSError:
        return ""
    return f"{status.st_dev:x}-{status.st_ino:x}"


def owner(path: Path) -> str | None:
    """Return the name of the user who owns a file, or None if that is unknown."""
    try:
        return path.owner()
    except KeyError, OSError:
        return None


def why_unwritable(folder: Path) -> str | None:
    """Return why no file can be created in this folder, or None if one can."""
    if os.access(folder, os.W_OK, effective_ids=True):
        return None
    return os.strerror(errno.EROFS if os.statvfs(folder).f_flag & os.ST_RDONLY else errno.EACCES)


def is_held(_path: Path) -> bool:
    """Return False, because a file can be replaced while it is open."""
    return False


def why_uncreatable(_path: Path) -> str | None:
    """Return None, because a writable folder takes a file of any name."""
    return None


def is_broken_pipe(error: OSError) -> bool:
    """Return whether a write failed because the pipe has no reader."""
    return isinstance(error, BrokenPipeError)

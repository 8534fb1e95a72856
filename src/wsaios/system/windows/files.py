"""Lock, sync and replace files."""

import ctypes
import errno
import msvcrt
import os
import struct
import time
from collections.abc import Callable
from ctypes.wintypes import DWORD, LPVOID
from functools import cache
from pathlib import Path
from typing import Any, Final

from wsaios.system.windows import api
from wsaios.system.windows.processes import user_id

_READ_WRITE: Final = 0xC000_0000
_SHARE_ALL: Final = 7
_CREATE_NEW = 1
_OPEN_EXISTING = 3
_OPEN_ALWAYS = 4
_NORMAL = 0x80
_NO_FOLLOW = 0x20_0000
_FAIL_AT_ONCE = 1
_EXCLUSIVE = 2
_LOCK_VIOLATION: Final = 33
_PAUSES_S: Final = (0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0)


def open_for_lock(path: Path, *, new: bool = False, follow: bool = True) -> int:
    """Open a file to read, write and lock, or create a private one. It can be deleted while open."""
    return _open(path, _CREATE_NEW if new else _OPEN_ALWAYS, _NORMAL if follow else _NO_FOLLOW)


def create_private(path: Path) -> int:
    """Create a file that only this user can open, whatever its folder allows."""
    return _open(path, _CREATE_NEW, _NORMAL)


@cache
def _only_this_user() -> LPVOID:
    descriptor = LPVOID()
    api.parse_access_list(f"D:P(A;;FA;;;{user_id()})", 1, ctypes.byref(descriptor), None)
    return descriptor


def _open(path: Path, creation: int, flags: int) -> int:
    security = ctypes.byref(api.SecurityAttributes(ctypes.sizeof(api.SecurityAttributes), _only_this_user()))
    handle = api.create_file(str(path), _READ_WRITE, _SHARE_ALL, security, creation, flags, None)
    return msvcrt.open_osfhandle(handle, os.O_NOINHERIT)


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    """Lock a file until it is closed or the process dies. Return False if another lock is in the way."""
    flags = _FAIL_AT_ONCE | (0 if shared else _EXCLUSIVE)
    try:
        api.lock_file(msvcrt.get_osfhandle(descriptor), flags, 0, 1, 0, _locked_byte())
    except OSError as error:
        if error.winerror != _LOCK_VIOLATION:
            raise
        return False
    return True


def unlock(descriptor: int) -> None:
    """Release a lock at once. Closing the file may take longer to release it."""
    api.unlock_file(msvcrt.get_osfhandle(descriptor), 0, 1, 0, _locked_byte())


def _locked_byte() -> Any:
    """Return an OVERLAPPED structure for a byte far beyond the file's end, because a locked byte cannot be read."""
    return ctypes.create_string_buffer(struct.pack("PPQP", 0, 0, 1 << 60, 0))


def sync_data(descriptor: int) -> None:
    """Wait until the file's data would survive a power failure."""
    os.fsync(descriptor)


def sync(path: Path) -> None:
    """Flush a file to disk. A folder cannot be flushed; NTFS keeps a journal of its changes."""
    if not path.is_dir():
        with _retried(lambda: path.open("r+b")) as file:
            os.fsync(file)


def replace(source: Path, target: Path) -> None:
    """Rename `source` to `target` atomically. Raises `PermissionError` if either stays open in some program."""
    _retried(lambda: source.replace(target))


def remove(path: Path) -> None:
    """Delete a file if it exists. Raises `PermissionError` if it stays open in some program."""
    _retried(lambda: path.unlink(missing_ok=True))


def _retried(action: Callable[[], Any]) -> Any:
    """Try for two seconds, because virus scanners and indexers hold a new file open for a moment."""
    for pause_s in _PAUSES_S:
        try:
            return action()
        except PermissionError:
            time.sleep(pause_s)
    return action()


def file_id(path: Path) -> str:
    """Return the file's volume and index, or an empty string if it is missing. A client sends it to the scheduler."""
    info = (DWORD * 13)()  # BY_HANDLE_FILE_INFORMATION
    try:
        handle = api.create_file(str(path), 0, _SHARE_ALL, None, _OPEN_EXISTING, 0, None)
        try:
            api.file_info(handle, info)
        finally:
            api.close_handle(handle)
    except OSError:
        return ""
    return f"{info[7]:x}-{info[11] << 32 | info[12]:x}"


def owner(_path: Path) -> str | None:
    """Return None, because Python cannot name a file's owner here."""
    return None


def why_unwritable(_folder: Path) -> str | None:
    """Return None, because `os.access` ignores access lists."""
    return None


def is_held(path: Path) -> bool:
    """Return whether a file cannot be replaced, because it is read-only or stays open in some program."""
    try:
        api.close_handle(_retried(lambda: api.create_file(str(path), _READ_WRITE, 0, None, _OPEN_EXISTING, 0, None)))
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def why_uncreatable(path: Path) -> str | None:
    """Return why no file with such a name can be created in its folder, or None if one can."""
    if ":" in path.name:
        return "a name cannot have a colon"  # it would name a hidden stream of another file
    try:
        os.close(os.open(path.with_name(f".{path.name}.{os.getpid()}"), os.O_WRONLY | os.O_CREAT | os.O_TEMPORARY))
    except OSError as error:
        return error.strerror
    return None


def is_broken_pipe(error: OSError) -> bool:
    """Return whether a write failed because the pipe has no reader."""
    return error.errno in {errno.EPIPE, errno.EINVAL}

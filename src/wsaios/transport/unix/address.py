"""The path of a ledger's socket: next to the ledger, or in a private folder if that path is too long."""

import os
import socket
import stat
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable

# Source: unix(7). sun_path holds 108 bytes, including the terminating zero.
MAX_PATH_BYTES: Final = 107
_PRIVATE: Final = 0o600


def beside(ledger: Path) -> Path:
    """Return the socket's path in the ledger's folder. It is a symlink if the socket itself is elsewhere."""
    return ledger.with_name(f"{ledger.name}.sock")


def socket_of(ledger: Path) -> Path | None:
    """Return the path to connect to, or None if no socket can exist for this ledger."""
    name = beside(ledger)
    with suppress(OSError):
        return name.readlink()
    return name if _fits(name) else None


def identity(ledger: Path) -> str:
    """Return the file's device and inode, to distinguish it from a replacement; empty if the file is missing."""
    return _name_of(ledger, follow=True)


class SocketAddress:
    """Creates and removes an owner's socket file. Use it only while holding the ledger's lock."""

    def __init__(self, ledger: Path) -> None:
        self._ledger = ledger
        self._name = beside(ledger)
        self._made: list[tuple[Path, str]] = []

    def bind(self) -> socket.socket:
        """Return a bound socket with mode 0600 that is not listening yet. A dead owner's socket is replaced.

        Raises:
            LedgerUnavailable: another kind of file has that path, or the file system does not support sockets.
        """
        place = self._name if _fits(self._name) else self._elsewhere()
        made = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            for path in {place, self._name}:
                self._clear(path)
            _bind(made, place)
            self._made.append((place, _name_of(place)))
            if place != self._name:
                self._name.symlink_to(place)
                self._made.append((self._name, _name_of(self._name)))
        except OSError as error:
            made.close()
            reason = f"cannot serve clients at {place}: {error.strerror}; use Settings(serves=False) to go without them"
            raise LedgerUnavailable(str(self._ledger), reason) from error
        except BaseException:
            made.close()
            raise
        return made

    def leave(self) -> None:
        """Remove the socket file and its symlink. Call it while still holding the lock; calling it twice is safe."""
        while self._made:
            path, made = self._made.pop()
            # If the ledger was deleted while this owner ran, the path may now belong to another owner.
            if _name_of(path) == made:
                path.unlink(missing_ok=True)

    def _clear(self, path: Path) -> None:
        with suppress(FileNotFoundError):
            mode = path.lstat().st_mode
            if not stat.S_ISSOCK(mode) and not stat.S_ISLNK(mode):
                reason = f"{path} is in the way of the scheduler's socket; move it elsewhere"
                raise LedgerUnavailable(str(self._ledger), reason)
            path.unlink()

    def _elsewhere(self) -> Path:
        name = f"{blake2b(os.fsencode(self._ledger.resolve()), digest_size=12).hexdigest()}.sock"
        for folder in _folders():
            if _fits(folder / name) and _made_private(folder):
                return folder / name
        reason = f"the path {self._name} is too long for a socket, and no private folder has a short enough path"
        raise LedgerUnavailable(str(self._ledger), f"{reason}; set XDG_RUNTIME_DIR")


def _bind(made: socket.socket, place: Path) -> None:
    try:
        # Linux gives the file the socket's mode, so it is never accessible to other users, even briefly.
        os.fchmod(made.fileno(), _PRIVATE)
    except OSError:
        before = os.umask(0o777 & ~_PRIVATE)
        try:
            made.bind(str(place))
        finally:
            os.umask(before)
    else:
        made.bind(str(place))
    place.chmod(_PRIVATE)


def _folders() -> Iterator[Path]:
    name = f"wsaios-{os.getuid()}"
    for root in (os.environ.get("XDG_RUNTIME_DIR"), tempfile.gettempdir(), "/tmp"):  # noqa: S108  # checked to be private
        if root:
            yield Path(root).absolute() / name


def _made_private(folder: Path) -> bool:
    """Create the folder if needed, and return whether it is a real directory that only this user can access."""
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        found = folder.lstat()
    except OSError:
        return False
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not found.st_mode & 0o077


def _name_of(path: Path, *, follow: bool = False) -> str:
    try:
        found = path.stat(follow_symlinks=follow)
    except OSError:
        return ""
    return f"{found.st_dev:x}-{found.st_ino:x}"


def _fits(path: Path) -> bool:
    return len(os.fsencode(path)) <= MAX_PATH_BYTES

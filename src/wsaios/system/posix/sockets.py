"""A ledger's Unix socket: next to the ledger, or in a private folder if that path is too long."""

import asyncio
import os
import socket
import stat
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.system.posix.files import file_id

LOOP_FACTORY: Final[Callable[[], asyncio.AbstractEventLoop] | None] = None
"""Creates event loops where uvloop does not. None is asyncio's default."""
# Source: unix(7). sun_path holds 108 bytes, including the terminating zero; on macOS and the BSDs, 104.
MAX_PATH_BYTES: Final = 107 if sys.platform == "linux" else 103
_PRIVATE: Final = 0o600


def listen_tcp(host: str, port: int, backlog: int) -> socket.socket:
    """Return a listening socket whose port no other program can take over."""
    return socket.create_server(
        (host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET, backlog=backlog
    )


def socket_name(ledger: Path) -> Path:
    """Return the socket's path in the ledger's folder. It is a symlink if the socket itself is elsewhere."""
    return ledger.with_name(f"{ledger.name}.sock")


def socket_of(ledger: Path) -> Path | None:
    """Return the path to connect to, or None if no socket can exist for this ledger."""
    name = socket_name(ledger)
    with suppress(OSError):
        return name.readlink()
    return name if _fits(name) else None


async def connect[P: asyncio.Protocol](path: Path, protocol: P) -> P:
    """Connect the protocol to the leader. Raises `PermissionError` for another user's, or `OSError` if none listens."""
    await asyncio.get_running_loop().create_unix_connection(lambda: protocol, str(path))
    return protocol


class SocketAddress:
    """Creates and removes a leader's socket file. Use it only while holding the ledger's lock."""

    def __init__(self, ledger: Path) -> None:
        self._ledger = ledger
        self._name = socket_name(ledger)
        self._created: list[tuple[Path, str]] = []

    async def listen(self, session: Callable[[], asyncio.Protocol], backlog: int) -> asyncio.Server:
        """Start to accept this user's clients. Raises `LedgerUnavailable`."""
        bound = self.bind()
        try:
            return await asyncio.get_running_loop().create_unix_server(session, sock=bound, backlog=backlog)
        except BaseException:
            bound.close()
            self.remove()
            raise

    def bind(self) -> socket.socket:
        """Return a bound socket with mode 0600 that is not listening yet. A dead leader's socket is replaced.

        Raises:
            LedgerUnavailable: another kind of file has that path, or the file system does not support sockets.
        """
        socket_path = self._name if _fits(self._name) else self._private_path()
        made = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            for path in {socket_path, self._name}:
                self._clear(path)
            _bind(made, socket_path)
            self._created.append((socket_path, file_id(socket_path, follow=False)))
            if socket_path != self._name:
                self._name.symlink_to(socket_path)
                self._created.append((self._name, file_id(self._name, follow=False)))
        except OSError as error:
            made.close()
            reason = f"cannot serve clients at {socket_path}: {error.strerror}; Settings(serves=False) disables this"
            raise LedgerUnavailable(str(self._ledger), reason) from error
        except BaseException:
            made.close()
            raise
        return made

    def remove(self) -> None:
        """Remove the socket file and its symlink. Call it while still holding the lock; calling it twice is safe."""
        while self._created:
            path, made = self._created.pop()
            # If the ledger was deleted while this leader ran, the path may now belong to another leader.
            if file_id(path, follow=False) == made:
                path.unlink(missing_ok=True)

    def _clear(self, path: Path) -> None:
        with suppress(FileNotFoundError):
            mode = path.lstat().st_mode
            if not stat.S_ISSOCK(mode) and not stat.S_ISLNK(mode):
                reason = f"{path} is in the way of the scheduler's socket; move it elsewhere"
                raise LedgerUnavailable(str(self._ledger), reason)
            path.unlink()

    def _private_path(self) -> Path:
        name = f"{blake2b(os.fsencode(self._ledger.resolve()), digest_size=12).hexdigest()}.sock"
        for folder in _folders():
            if _fits(folder / name) and _ensure_private(folder):
                return folder / name
        reason = f"the path {self._name} is too long for a socket, and no private folder has a short enough path"
        raise LedgerUnavailable(str(self._ledger), f"{reason}; set XDG_RUNTIME_DIR")


def _bind(made: socket.socket, socket_path: Path) -> None:
    try:
        # Linux gives the file the socket's mode, so it is never accessible to other users, even briefly.
        os.fchmod(made.fileno(), _PRIVATE)
    except OSError:
        before = os.umask(0o777 & ~_PRIVATE)
        try:
            made.bind(str(socket_path))
        finally:
            os.umask(before)
    else:
        made.bind(str(socket_path))
    socket_path.chmod(_PRIVATE)


def _folders() -> Iterator[Path]:
    name = f"wsaios-{os.getuid()}"
    for root in (os.environ.get("XDG_RUNTIME_DIR"), tempfile.gettempdir(), "/tmp"):  # noqa: S108  # checked to be private
        if root:
            yield Path(root).absolute() / name


def _ensure_private(folder: Path) -> bool:
    """Create the folder if needed, and return whether it is a real directory that only this user can access."""
    try:
        folder.mkdir(mode=0o700, exist_ok=True)
        status = folder.lstat()
    except OSError:
        return False
    return stat.S_ISDIR(status.st_mode) and status.st_uid == os.getuid() and not status.st_mode & 0o077


def _fits(path: Path) -> bool:
    return len(os.fsencode(path)) <= MAX_PATH_BYTES


def why_not_connected(error: OSError) -> str:
    """Say why a connection could not be made, given an error with an `errno`."""
    return os.strerror(error.errno or 0)

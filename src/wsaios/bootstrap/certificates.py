"""Load certificates again when their files change, so that renewed ones are used without a restart."""

import os
import ssl
from collections.abc import Callable, Iterable
from typing import Any

from wsaios.bootstrap.log import StderrLog
from wsaios.kernel.errors import InvalidInput


class Certificates[T]:
    """Holds what `load` makes of some PEM files. An entry of `files` that is None or empty is ignored.

    `load` raises `OSError` or `InvalidInput` if the files cannot be used. Only the constructor passes that on.
    """

    def __init__(self, files: Iterable[str | None], load: Callable[[], T]) -> None:
        self._files = [file for file in files if file]
        self._load = load
        self._versions = self._read_versions()
        self._loaded = load()

    def current(self) -> T:
        """Return the newest value that could be loaded, which is the same object until the files change."""
        versions = self._read_versions()
        if versions != self._versions:
            self._versions = versions
            try:
                self._loaded = self._load()
            except (OSError, InvalidInput) as error:
                message = "the changed certificate files cannot be used yet; the previous ones stay in use"
                StderrLog().warning(message, files=", ".join(self._files), reason=str(error))
        return self._loaded

    def _read_versions(self) -> list[tuple[int, ...]]:
        return [_version(file) for file in self._files]


class RenewingContext(ssl.SSLContext):
    """For libraries that keep one context: it opens each connection with the current one of `certificates`.

    Certificates cannot be replaced within a context, because a failed load damages it and authorities are only added.
    """

    certificates: Certificates[ssl.SSLContext]

    def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
        """Wrap the buffers of a new connection."""
        return self.certificates.current().wrap_bio(*arguments, **options)

    def wrap_socket(self, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        """Wrap the socket of a new connection."""
        return self.certificates.current().wrap_socket(*arguments, **options)


def renewing_context(files: Iterable[str | None], load: Callable[[], ssl.SSLContext]) -> ssl.SSLContext:
    """Return a context that behaves like the result of `load`, which is called again when one of `files` changes."""
    certificates = Certificates(files, load)
    context = RenewingContext(certificates.current().protocol)
    context.certificates = certificates
    return context


def _version(file: str) -> tuple[int, ...]:
    """Return a value that changes with the file. It follows links, which is how Kubernetes replaces a secret."""
    try:
        status = os.stat(file)  # noqa: PTH116  # called for each request of a client
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns

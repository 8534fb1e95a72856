"""Where a new configuration comes from: the node's own file, and the cluster's key in etcd.

An edit takes effect once the file has stayed the same for one second, or five seconds if keys were removed. SIGHUP
applies it immediately. A missing file changes nothing, and an empty file is only applied on SIGHUP.
"""

import asyncio
import socket
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from wsaios.config.changes import Document, flattened, split
from wsaios.config.file import parse_config, parse_toml
from wsaios.config.files.documents import read_document
from wsaios.config.sections.cluster import ClusterConfig
from wsaios.kernel.errors import InputError
from wsaios.kernel.ports.log import Log
from wsaios.kernel.storage.config_version import Source
from wsaios.system import files

if TYPE_CHECKING:
    from wsaios.transport.cluster.etcd import Etcd

SETTLE_S: Final = 1.0
"""How long the file must stay the same before it is used."""
SETTLE_REMOVAL_S: Final = 5.0
"""The same if keys are missing from it, as they are from a file that is still being written."""


class Change(msgspec.Struct, frozen=True):
    """A configuration that someone asks for."""

    document: Document
    who: str = ""
    note: str = ""
    source: Source = "etcd"


class ConfigFile:
    """A node's file. Reading it whole each time also notices a replaced link, as in a Kubernetes ConfigMap.

    Attributes:
        document: Its last valid content.
    """

    def __init__(self, path: Path, document: Document) -> None:
        self.path = path
        self.document = document
        self._text: str | None = None
        self._since_s = 0.0
        self._settled = False

    def change(self) -> Change:
        """Return its last valid content, with its owner as the author."""
        owner = files.owner(self.path) or "unknown"
        return Change(self.document, f"{owner}@{socket.gethostname()}", source="file")

    async def read(self, *, at_once: bool) -> None:
        """Update `document` if the file has settled, or `at_once`.

        Raises:
            InputError: the file is invalid, unreadable or, unless `at_once`, empty.
        """
        name = self.path.name
        try:
            text = await asyncio.to_thread(read_document, self.path, name)
        except InputError as error:
            if isinstance(error.__cause__, FileNotFoundError) and not self.document:
                return
            raise
        if text != self._text:
            self._text = text
            self._since_s = time.monotonic()
            self._settled = False
        same_s = time.monotonic() - self._since_s
        if not at_once and (self._settled or same_s < SETTLE_S):
            return
        document = parse_toml(text, name)
        parse_config(document, name, self.path.parent)
        if not at_once and self.document and not document:
            raise InputError(name, "", "it is empty; to use it anyway, send SIGHUP")
        if at_once or same_s >= SETTLE_REMOVAL_S or flattened(self.document).keys() <= flattened(document).keys():
            self.document = document
            self._settled = True


class ConfigKey:
    """The key in etcd. It holds TOML, or a `Change` as JSON.

    While the key does not exist, the oldest key that starts with its name is used.

    Attributes:
        change: Its last valid value, or None if it does not exist.
        known: Whether `change` has been read yet.
    """

    def __init__(self, cluster: ClusterConfig, folder: Path, log: Log) -> None:
        self.name = f"/wsaios/{cluster.name}/config"
        self.change: Change | None = None
        self.known = False
        self._urls = cluster.etcd
        self._folder = folder
        self._log = log
        self._used_key = self.name
        self._writes = 0
        self._etcd: Etcd | None = None

    async def read(self) -> None:
        """Update `change`. Raises `ClusterUnavailable`, or `InputError` if the value is invalid."""
        writes = self._writes
        entries, _ = await self._client().entries(self.name)
        # A value that was read before this node's own write would undo it.
        if writes != self._writes:
            return
        values = {entry.key.decode(errors="replace"): entry.value for entry in entries}
        key = self.name if self.name in values else next(iter(values), self.name)
        if key not in {self.name, self._used_key}:
            hint = f"{self.name} does not exist; move the value there, or delete the other key"
            self._log.warning("the configuration comes from another key in etcd", key=key, reason=hint)
        self._used_key = key
        self.change = self._decoded(values[key]) if values else None
        self.known = True

    async def write(self, change: Change) -> None:
        """Replace the value. Raises `ClusterUnavailable`."""
        await self._client().put(self.name, msgspec.json.encode(change), 0)
        self.change = change
        self.known = True
        self._writes += 1

    async def close(self) -> None:
        """Close the connections."""
        etcd = self._etcd
        self._etcd = None
        if etcd is not None:
            await etcd.close()

    def _decoded(self, value: bytes) -> Change:
        try:
            if value.startswith(b"{"):
                change = msgspec.json.decode(value, type=Change)
                split(change.document)
                return msgspec.structs.replace(change, source="etcd")
            document = parse_toml(value.decode(), self.name)
        except msgspec.DecodeError, UnicodeError, AttributeError, RecursionError:
            raise InputError(self.name, "", "is not TOML in UTF-8") from None
        parse_config(document, self.name, self._folder)
        return Change(document, "unknown")

    def _client(self) -> Etcd:
        from wsaios.transport.cluster import etcd  # noqa: PLC0415  # httpx is slow to import

        self._etcd = self._etcd or etcd.Etcd(self._urls)
        return self._etcd

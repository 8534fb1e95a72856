"""Keep in memory what clients do not send again: signed thinking and tool calls, and responses continued by id.

Tenants can only reach their own entries. Once the entries exceed 128 MiB in total, the tenant that uses the most memory
loses its oldest ones.
"""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Collection
from contextvars import ContextVar
from typing import Any, Final, NamedTuple

import msgspec

MismatchOf = Callable[[str, dict[str, Any]], Awaitable[str | None]]
"""Returns why a text is not JSON that fits a schema, or None if it is."""
MAX_BYTES: Final = 128 << 20
_ENTRY_BYTES: Final = 600
"""Roughly the memory that an entry needs beside its value."""


class _Entry(NamedTuple):
    data: bytes
    work: frozenset[str]
    expiry: asyncio.TimerHandle


class ConversationMemory:
    """JSON values by tenant and key. When it is full, the tenant with the most bytes loses its least recent entry."""

    def __init__(self, max_bytes: int = MAX_BYTES) -> None:
        self._max_bytes = max_bytes
        self._entries: dict[str, OrderedDict[str, _Entry]] = {}
        self._bytes = Counter[str]()

    def get(self, tenant: str, key: str, ttl_s: float) -> Any:
        """Return a value and keep it for another `ttl_s`; None if there is none."""
        if key not in self._entries.get(tenant, ()):
            return None
        entry = self._entries[tenant][key]
        self._store(tenant, key, entry.data, ttl_s, entry.work)
        return msgspec.json.decode(entry.data)

    def put(self, tenant: str, key: str, value: object, ttl_s: float, work: frozenset[str] = frozenset()) -> None:
        """Keep a value for `ttl_s`, or until the tenant or any of `work` is erased."""
        self._store(tenant, key, msgspec.json.encode(value), ttl_s, work)
        while self._bytes.total() > self._max_bytes:
            ((largest, _),) = self._bytes.most_common(1)
            self._delete(largest, next(iter(self._entries[largest])))

    def forget(self, tenant: str, work: Collection[str] | None) -> None:
        """Delete a tenant's values that belong to any of `work`, or all of them if that is None."""
        for key, entry in list(self._entries.get(tenant, {}).items()):
            if work is None or not entry.work.isdisjoint(work):
                self._delete(tenant, key)

    def clear(self) -> None:
        """Delete everything."""
        for tenant, key in [(tenant, key) for tenant, entries in self._entries.items() for key in entries]:
            self._delete(tenant, key)

    def _store(self, tenant: str, key: str, data: bytes, ttl_s: float, work: frozenset[str]) -> None:
        if key in self._entries.get(tenant, ()):
            self._delete(tenant, key)
        expiry = asyncio.get_running_loop().call_later(ttl_s, self._delete, tenant, key)
        self._entries.setdefault(tenant, OrderedDict())[key] = _Entry(data, work, expiry)
        self._bytes[tenant] += len(data) + _ENTRY_BYTES

    def _delete(self, tenant: str, key: str) -> None:
        data, _, expiry = self._entries[tenant].pop(key)
        expiry.cancel()
        self._bytes[tenant] -= len(data) + _ENTRY_BYTES
        if not self._entries[tenant]:
            del self._entries[tenant], self._bytes[tenant]


def response_key(response_id: object) -> str:
    """Return the key of a response's input and output."""
    return f"response {response_id}"


def item_key(item_id: object) -> str:
    """Return the key of one item of a response's output."""
    return f"item {item_id}"


class Caller(NamedTuple):
    """Whom a request is sent for.

    Attributes:
        memory: None if the operator has switched it off.
        ttl_s: How long an entry is kept after its last use.
        online: Whether a client waits for the answer, and may continue the conversation.
        checks_answer: Whether the answer is checked against a schema later, so that a backend need not do that.
        mismatch_of: Lets a backend check what its server could not enforce.
        work: The ids of the tasks that ask, and of the work that has started them.
    """

    tenant: str = ""
    memory: ConversationMemory | None = None
    ttl_s: float = 0
    online: bool = False
    checks_answer: bool = True
    mismatch_of: MismatchOf | None = None
    work: frozenset[str] = frozenset()

    def recall(self, key: str) -> Any:
        """Return what is kept for this tenant under a key, or None."""
        return None if self.memory is None else self.memory.get(self.tenant, key, self.ttl_s)

    def remember(self, key: str, value: object) -> None:
        """Keep a value for this tenant, unless the memory is switched off."""
        if self.memory is not None:
            self.memory.put(self.tenant, key, value, self.ttl_s, self.work)


_NOBODY: Final = Caller()
current_caller: Final = ContextVar("current_caller", default=_NOBODY)
"""The model's handler sets it for the duration of a request."""
turn_issuers: Final[ContextVar[dict[str, str]]] = ContextVar("turn_issuers")
"""For each id that the current requests mention, a digest of the address that issued it; empty if that is unknown.

A backend adds the ids of the responses that it gets.
"""

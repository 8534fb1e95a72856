"""Named locks with a lease and a fencing token, stored as records."""

import asyncio
from hashlib import blake2b
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

import msgspec

from wsaios.definitions.calls import check_name, seconds
from wsaios.kernel.clock import Clock
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.lock import LOCKS, MAX_LEASE_S, MIN_LEASE_S, LockVerb
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.scheduler import requests
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.system.shielding import shielded

_KEPT_US: Final = 7 * 86_400 * 1_000_000
"""How long the record of an unused lock is kept.

A fencing token is at least the current time in µs, so tokens keep growing even after the record has expired.
"""


class _Grant(msgspec.Struct, frozen=True, array_like=True):
    holder: str = ""
    token: int = 0
    until_us: int = 0


class _Keys(NamedTuple):
    """The keys of a lock's record while it is held, and of the one with the token of its last release."""

    held: str
    released: str


def _keys_of(tenant: str, name: str) -> _Keys:
    digest = blake2b(name.encode(), digest_size=16).hexdigest()
    return _Keys(msgspec.json.encode([tenant, name]).decode(), msgspec.json.encode([tenant, None, digest]).decode())


class LockService:
    """Decides who holds each lock.

    Every grant is a commit, so a scheduler that has lost the ledger cannot grant a lock.
    """

    def __init__(self, loop: Loop, records: RecordService, clock: Clock) -> None:
        self._loop = loop
        self._records = records
        self._clock = clock
        self._mutexes: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def act(self, request: requests.LockAct) -> int:
        """Return the fencing token of `holder`, or 0 if the lock is not its own. A repeated call does no harm.

        Raises:
            InvalidInput: a name or the lease is invalid.
        """
        tenant = request.tenant or DEFAULT_TENANT
        keys = _keys_of(check_name("tenant", tenant), check_name("name", request.name))
        lease_us = int(seconds("lease_s", request.lease_s, MIN_LEASE_S, MAX_LEASE_S) * 1e6)
        # Shield the change from cancellation. If it released the mutex before its commit, the next caller would read
        # the old record.
        change = asyncio.ensure_future(self._change(request.verb, keys, check_name("holder", request.holder), lease_us))
        change.add_done_callback(lambda done: done.cancelled() or done.exception())
        return await shielded(change)

    async def _change(self, verb: LockVerb, keys: _Keys, holder: str, lease_us: int) -> int:
        async with self._mutexes.setdefault(keys.held, asyncio.Lock()):
            last = await self._read(keys)
            now_us = self._clock.now_us()
            if last.holder == holder:
                token = last.token
            elif verb == "acquire" and last.until_us <= now_us:
                token = max(last.token + 1, now_us)
            else:
                return 0
            expires_us = now_us + _KEPT_US
            if verb == "release":
                # A name may be personal data, and a shared lock is no tenant's to erase.
                released = RecordChange(LOCKS, keys.released, msgspec.json.encode(_Grant("", token)), expires_us)
                await self._records.write([RecordChange(LOCKS, keys.held, None), released])
            else:
                grant = msgspec.json.encode(_Grant(holder, token, now_us + lease_us))
                await self._records.write([RecordChange(LOCKS, keys.held, grant, expires_us)])
            return token

    async def _read(self, keys: _Keys) -> _Grant:
        while True:
            core = self._loop.core
            stored = {record.key: record.value for record in await self._records.get(LOCKS, list(keys))}
            # If the core was rebuilt during the read, another scheduler may have owned the ledger meanwhile. Read
            # again.
            if self._loop.core is core:
                grant = stored.get(keys.held) or stored.get(keys.released)
                return _Grant() if grant is None else msgspec.json.decode(grant, type=_Grant)

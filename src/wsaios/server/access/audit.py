"""The audit log: who changed what, and when."""

import secrets
import time
from datetime import datetime
from typing import Final

import msgspec

from wsaios.kernel.codec.text import storable
from wsaios.kernel.record import Record
from wsaios.kernel.views import moment
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.api.requests import Responder
from wsaios.scheduler.planning.calls import check_integer
from wsaios.server.access.identity import Identity

_ALL: Final = "*"
_MAX_TARGET_CHARS: Final = 2000


class AuditEntry(msgspec.Struct, frozen=True):
    """One change, with the subject, tenant and role of the credential that made it. Ids sort by time."""

    id: str
    at: datetime
    subject: str
    tenant: str
    role: str
    action: str
    target: str


class AuditLog:
    """Stores entries in the ledger, where they are never pruned."""

    def __init__(self, responder: Responder) -> None:
        self._records = Records(responder.ask, "audit")

    async def add(self, identity: Identity, action: str, target: str) -> None:
        """Store an entry durably."""
        now_us = time.time_ns() // 1000
        entry = AuditEntry(
            f"audit_{now_us:014x}{secrets.token_hex(4)}",
            moment(now_us),
            storable(identity.subject),
            identity.tenant,
            identity.role.word,
            action,
            storable(target[:_MAX_TARGET_CHARS]),
        )
        value = msgspec.json.encode(entry)
        # Two copies, so that one tenant's entries and all entries are each a range of keys.
        await self._records.write(put=[Record(f"{each}/{entry.id}", value) for each in (identity.tenant, _ALL)])

    async def entries(self, tenant: str = "", before: str = "", limit: int = 100) -> list[AuditEntry]:
        """Return up to `limit` entries of a tenant (empty: of all), newest first and older than the id `before`."""
        prefix, limit = f"{tenant or _ALL}/", check_integer("limit", limit, 1, 1000)
        page = await self._records.scan(prefix, before and prefix + before, limit, descending=True)
        return [msgspec.json.decode(record.value, type=AuditEntry) for record in page]

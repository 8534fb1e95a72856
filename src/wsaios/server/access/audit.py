"""The audit log: who changed what, and when."""

import secrets
from datetime import datetime
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.bootstrap.clock import IdClock
from wsaios.definitions.calls import check_integer
from wsaios.kernel.codec.text import storable
from wsaios.kernel.reports.views import moment
from wsaios.kernel.storage.record import AUDIT, AUDITED_VALUES, RecordChange
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.requests import PutRecords, Responder
from wsaios.server.access.identity import Identity

ERASED: Final = "(erased)"
_ALL: Final = "*"
_MAX_TARGET_CHARS: Final = 2000
_CLOCK: Final = IdClock()


class AuditEntry(msgspec.Struct, frozen=True):
    """One change, with the subject, tenant and role of the credential that made it. Ids sort by time."""

    id: str
    at: datetime
    subject: str
    tenant: str
    role: str
    action: str
    target: str


def event_summary(name: str, data: object) -> str:
    """Name an event and its decision. Other data stays out of the log, which is never pruned."""
    approved = data.get("approved") if isinstance(data, dict) else data
    return f"event={name}" + (f" approved={approved}" if isinstance(approved, bool) else "")


def quoting(plain: list[RecordChange], target: str, owner: str) -> list[RecordChange]:
    """Return the records of an entry that has `target` until `owner`, an `owner_prefix` or a `chat_prefix`, is erased.

    The erasure then stores the records `plain` in their place.
    """
    entry = msgspec.json.decode(plain[0].value or b"", type=AuditEntry)
    value = msgspec.json.encode(replace(entry, target=storable(target)))
    undo = RecordChange(AUDITED_VALUES, owner + entry.id, msgspec.msgpack.encode(plain))
    return [*(replace(record, value=value) for record in plain), undo]


class AuditLog:
    """Stores entries in the ledger, where they are never pruned."""

    def __init__(self, responder: Responder) -> None:
        self._ask = responder.ask
        self._records = Records(responder.ask, AUDIT)

    async def add(self, identity: Identity, action: str, target: str) -> None:
        """Store an entry durably."""
        await self._ask(PutRecords(self.records_of(identity, action, target)))

    def records_of(self, identity: Identity, action: str, target: str) -> list[RecordChange]:
        """Return the records of a new entry, without storing them."""
        now_us = _CLOCK.next_us()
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
        return [
            RecordChange(self._records.collection, f"{tenant}/{entry.id}", value) for tenant in (identity.tenant, _ALL)
        ]

    async def entries(self, tenant: str = "", before: str = "", limit: int = 100) -> list[AuditEntry]:
        """Return up to `limit` entries of a tenant (empty: of all), newest first and older than the id `before`."""
        prefix = f"{tenant or _ALL}/"
        limit = check_integer("limit", limit, 1, 1000)
        page = await self._records.scan(prefix, before and prefix + before, limit, descending=True)
        return [msgspec.json.decode(record.value, type=AuditEntry) for record in page]

"""API keys. The ledger holds only their hashes."""

import asyncio
import builtins
import hmac
import re
import secrets
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import Final

import msgspec

from wsaios.definitions.calls import check_name, seconds
from wsaios.kernel.errors import InvalidInput, Unauthenticated
from wsaios.kernel.storage.record import API_KEYS
from wsaios.scheduler.api.records import Records
from wsaios.scheduler.requests import Responder
from wsaios.server.access.audit import AuditLog
from wsaios.server.access.identity import Identity, Role, check_tenant, role_of

CACHE_S: Final = 0.25
"""How long a server may trust a key after it began to read it. `revoke` waits this long, so it acts at once."""
KEY: Final = re.compile(r"wsk_([0-9a-f]{12})_[0-9a-f]{64}")
_ID: Final = re.compile(r"key_[0-9a-f]{12}")
_PAGE: Final = 1000


class ApiKey(msgspec.Struct, frozen=True):
    """What is known about a key, without its secret. Its id is also its subject in the audit log."""

    id: str
    tenant: str
    role: str
    name: str
    created_at: datetime
    expires_at: datetime | None = None
    revoked_at: datetime | None = None

    @property
    def state(self) -> str:
        """``active``, ``expired`` or ``revoked``."""
        if self.revoked_at is not None:
            return "revoked"
        return "expired" if self.expires_at is not None and self.expires_at <= datetime.now(UTC) else "active"


class _Stored(msgspec.Struct, frozen=True):
    key: ApiKey
    sha256: str


_DECODER: Final = msgspec.json.Decoder(_Stored)


class Keys:
    """Creates, lists, revokes and verifies keys. Changes go to the audit log as made by `by`."""

    def __init__(self, responder: Responder) -> None:
        self._records = Records(responder.ask, API_KEYS)
        self._audit = AuditLog(responder)

    async def create(
        self, tenant: str, role: Role, *, by: Identity, name: str = "", expires_in_s: float | None = None
    ) -> str:
        """Store a new key and return it. It cannot be shown again.

        Raises:
            InvalidInput: the tenant, the name or the lifetime is invalid.
        """
        now = datetime.now(UTC)
        public = secrets.token_hex(6)
        expires_at = None if expires_in_s is None else now + timedelta(seconds=seconds("expires", expires_in_s, 0.001))
        key = ApiKey(
            f"key_{public}", check_tenant(tenant), role.word, name and check_name("name", name), now, expires_at
        )
        text = f"wsk_{public}_{secrets.token_hex(32)}"
        await self._records.put(key.id, msgspec.json.encode(_Stored(key, _hash(text))))
        await self._audit.add(by, "create key", f"{key.id} tenant={tenant} role={role.word}")
        return text

    async def list(self) -> builtins.list[ApiKey]:
        """Return all keys, oldest first."""
        keys: list[ApiKey] = []
        while page := await self._records.scan(after=keys[-1].id if keys else "", limit=_PAGE):
            keys += [_DECODER.decode(record.value).key for record in page]
        return sorted(keys, key=lambda key: key.created_at)

    async def revoke(self, key: str, *, by: Identity) -> ApiKey:
        """Revoke a key, given itself or by its id. Once this returns, no server accepts it.

        Raises:
            InvalidInput: there is no such key.
        """
        stored = await self._stored(key if _ID.fullmatch(key) else id_of(key))
        if stored is None:
            raise InvalidInput("key", "this ledger has no such key; `wsaios key list` shows the ids")
        revoked = stored.key
        if revoked.revoked_at is None:
            revoked = msgspec.structs.replace(revoked, revoked_at=datetime.now(UTC))
            await self._records.put(revoked.id, msgspec.json.encode(_Stored(revoked, stored.sha256)))
            await self._audit.add(by, "revoke key", revoked.id)
        await asyncio.sleep(CACHE_S)
        return revoked

    async def verify(self, text: str) -> tuple[Identity, float]:
        """Return a key's identity, and the Unix time at which it expires.

        Raises:
            Unauthenticated: the key is unknown, expired or revoked.
        """
        stored = await self._stored(id_of(text))
        if stored is None or not hmac.compare_digest(stored.sha256, _hash(text)):
            raise Unauthenticated("the API key is not valid")
        key = stored.key
        if key.state != "active":
            raise Unauthenticated(f"the API key is {key.state}")
        expires_s = float("inf") if key.expires_at is None else key.expires_at.timestamp()
        return Identity(key.id, key.tenant, role_of(key.role), key.name), expires_s

    async def _stored(self, key_id: str) -> _Stored | None:
        value = await self._records.get(key_id) if key_id else None
        return None if value is None else _DECODER.decode(value)


def id_of(text: str) -> str:
    """Return the id of a key, or an empty string if `text` is no key."""
    match = KEY.fullmatch(text)
    return f"key_{match[1]}" if match else ""


def _hash(text: str) -> str:
    # A key has 256 random bits, so a slow or salted hash would add nothing.
    return sha256(text.encode()).hexdigest()

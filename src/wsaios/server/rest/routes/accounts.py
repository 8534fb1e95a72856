"""API keys, the audit log and usage."""

from datetime import date
from typing import Annotated, Final, Literal

import msgspec
from starlette.exceptions import HTTPException

from wsaios.kernel.costs.usage import UsageRow
from wsaios.scheduler import requests
from wsaios.server.access.audit import AuditEntry
from wsaios.server.access.identity import Role, role_of
from wsaios.server.access.keys import ApiKey, id_of
from wsaios.server.rest.models import Body
from wsaios.server.rest.parameters import PAGE_SIZE, Cursor, Filter, Name, Page, PageSize, number_in, page
from wsaios.server.rest.routing import Call, Routes
from wsaios.server.rest.stored_responses import REPLAYED, once

routes: Final = Routes("keys, audit and usage")


class NewKey(Body):
    """A key for a tenant, by default the caller's."""

    role: Literal["viewer", "submitter", "operator", "admin"]
    tenant: Name | None = None
    name: Filter = ""
    expires_in_s: Annotated[float, msgspec.Meta(gt=0)] | None = None


class CreatedKey(msgspec.Struct):
    """A new key. It cannot be shown again."""

    id: str
    key: str


class Key(ApiKey, frozen=True):
    """A key without its secret. `state` is active, expired or revoked."""

    state: str = ""


class Caller(msgspec.Struct):
    """Who a credential is. A `global_admin` sees every tenant, and changes what they share."""

    subject: str
    tenant: str
    role: str
    global_admin: bool


@routes.add("GET", "/me", Role.VIEWER)
async def get_caller(call: Call) -> Caller:
    """Get the tenant and the role of the credential."""
    identity = call.identity
    return Caller(identity.subject, identity.tenant, identity.role.word, identity.is_global)


@routes.add("POST", "/keys", Role.ADMIN, status=201, idempotent=True)
async def create_key(call: Call, body: NewKey) -> CreatedKey:
    """Create an API key."""
    tenant = call.guard.tenant_filter(body.tenant or call.identity.tenant)
    key = ""

    async def create() -> str:
        nonlocal key
        key = await call.gateway.access.keys.create(
            tenant, role_of(body.role), by=call.identity, name=body.name, expires_in_s=body.expires_in_s
        )
        return id_of(key)

    key_id = await once(call, body, str, create)
    if not key:
        reason = f"this request has already created {key_id}; it cannot be shown again, so revoke it and create another"
        raise HTTPException(409, reason, REPLAYED)
    call.headers["Cache-Control"] = "no-store"
    return CreatedKey(key_id, key)


@routes.add("GET", "/keys", Role.ADMIN)
async def list_keys(call: Call, tenant: Filter = "") -> Page[Key]:
    """List API keys, oldest first."""
    wanted = call.guard.tenant_filter(tenant)
    return Page([_key(key) for key in await call.gateway.access.keys.list() if wanted in {"", key.tenant}])


@routes.add("DELETE", "/keys/{key_id}", Role.ADMIN)
async def revoke_key(call: Call, key_id: str) -> Key:
    """Revoke an API key. No server accepts it once this answers."""
    if all(key.id != key_id for key in (await list_keys(call)).items):
        raise HTTPException(404, "there is no key with this id")
    return _key(await call.gateway.access.keys.revoke(key_id, by=call.identity))


@routes.add("GET", "/audit", Role.ADMIN)
async def list_audit_entries(
    call: Call, tenant: Filter = "", cursor: Cursor = "", limit: PageSize = PAGE_SIZE
) -> Page[AuditEntry]:
    """List what operators and admins have changed, and anyone's caps, deletions and approvals, newest first."""
    return page(await call.guard.audit_log(tenant, cursor, limit), limit, lambda entry: entry.id)


@routes.add("GET", "/usage", Role.VIEWER)
async def get_usage(
    call: Call,
    by: tuple[Literal["model", "tenant", "batch", "day"], ...] = (),
    tenant: Filter = "",
    batch: Filter = "",
    since: date | None = None,
) -> Page[UsageRow]:
    """Sum up tokens and cost. Without `by`, the only row is the total."""
    request = requests.GetUsage(list(by), tenant or None, number_in("batch", batch, "batch"), since)
    return Page(await call.guard.ask(request))


def _key(key: ApiKey) -> Key:
    return Key(**msgspec.structs.asdict(key), state=key.state)

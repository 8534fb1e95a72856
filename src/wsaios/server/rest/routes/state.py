"""The shared state. A key's version is its ETag."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, ClassVar, Final

import msgspec
from starlette.exceptions import HTTPException

from wsaios.kernel.errors import VersionConflict
from wsaios.kernel.goals.state_value import StateChange, StateKey, StateValue
from wsaios.scheduler.api.component_clients import StateClient
from wsaios.scheduler.requests import StateHistory
from wsaios.server.access.identity import Role
from wsaios.server.rest.models import Body
from wsaios.server.rest.parameters import PAGE_SIZE, Page, PageSize, page
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("state")


class NewStateValue(Body):
    """Any JSON value."""

    advice: ClassVar[str] = 'send the value as {"value": …}'
    value: Any


class StateUpdate(Body):
    """Values to set and keys to delete, if every key in `expected_versions` has that version (0: no value)."""

    values: dict[str, Any] = msgspec.field(default_factory=dict)
    delete: list[str] = msgspec.field(default_factory=list)
    expected_versions: dict[str, int] = msgspec.field(default_factory=dict)


class StateVersions(msgspec.Struct):
    """The versions of the keys that were set."""

    versions: dict[str, int]


@routes.add("GET", "/state", Role.ADMIN)
async def get_whole_state(call: Call) -> dict[str, Any]:
    """Get the whole state."""
    return await StateClient(call.guard.ask).snapshot()


@routes.add("PATCH", "/state", Role.ADMIN)
async def update_state(call: Call, body: StateUpdate) -> StateVersions:
    """Set and delete several keys atomically.

    If a key does not have its expected version, nothing changes and the status is 409.
    """
    state = StateClient(call.guard.ask)
    return StateVersions(await state.update(body.values, delete=body.delete, expected_versions=body.expected_versions))


@routes.add("GET", "/state/{key:path}", Role.ADMIN)
async def get_state(call: Call, key: str) -> StateValue:
    """Get a key's value and version. The version is also the ETag."""
    state = await StateClient(call.guard.ask).read(key)
    if not state.version:
        raise _no_value(key)
    call.headers["ETag"] = _etag(state.version)
    return state


@routes.add("PUT", "/state/{key:path}", Role.ADMIN)
async def set_state(call: Call, key: str, body: NewStateValue) -> StateValue:
    """Set a key's value.

    With the header `If-Match: ETAG`, or `If-None-Match: *` for a new key, the status is 412 if that does not hold.
    """
    state = StateClient(call.guard.ask)
    with _precondition():
        expected = await _expected_version(call, state, key)
        versions = await state.update(
            {key: body.value}, expected_versions=None if expected is None else {key: expected}
        )
    call.headers["ETag"] = _etag(versions[key])
    return StateValue(body.value, versions[key])


@routes.add("DELETE", "/state/{key:path}", Role.ADMIN, status=204)
async def delete_state(call: Call, key: str) -> None:
    """Delete a key and everything below it.

    With the header `If-Match: ETAG`, the status is 412 if the key has another version.
    """
    state = StateClient(call.guard.ask)
    with _precondition():
        deleted = await state.delete(key, expected_version=await _expected_version(call, state, key))
    if not deleted:
        raise _no_value(key)


@routes.add("GET", "/state-keys", Role.ADMIN)
async def list_state_keys(
    call: Call, prefix: str = "", cursor: str = "", limit: PageSize = PAGE_SIZE
) -> Page[StateKey]:
    """List the keys that start with `prefix`, sorted. A dict that was set as one value is one key."""
    keys = await StateClient(call.guard.ask).list_keys(prefix=prefix, after=cursor, limit=limit)
    return page(keys, limit, lambda listed: listed.key)


@routes.add("GET", "/state-history/{key:path}", Role.ADMIN)
async def list_state_history(call: Call, key: str) -> Page[StateChange]:
    """List a key's last values, newest first."""
    changes = await call.guard.ask(StateHistory(key))
    return Page(msgspec.json.decode(changes, type=list[StateChange]))


async def _expected_version(call: Call, state: StateClient, key: str) -> int | None:
    """Return the key's version if it meets the request's preconditions (RFC 9110, 13.1), or None if there are none."""
    conditions = {name: call.request.headers.getlist(name) for name in ("If-Match", "If-None-Match")}
    if not any(conditions.values()):
        return None
    version = await state.version(key)
    for name, lines in conditions.items():
        tags = {tag.strip() for line in lines for tag in line.split(",")}
        if name == "If-None-Match":
            tags = {tag.removeprefix("W/") for tag in tags}
        matches = version > 0 and not tags.isdisjoint(("*", _etag(version)))
        if tags and matches != (name == "If-Match"):
            has = f"has the ETag {_etag(version)}" if version else "has no value"
            raise _failed(f"state {key!r} {has}, which does not meet {name}: {', '.join(lines)}", version)
    return version


@contextmanager
def _precondition() -> Iterator[None]:
    try:
        yield
    except VersionConflict as error:
        raise _failed(str(error), error.actual) from error


def _failed(detail: str, version: int) -> HTTPException:
    return HTTPException(412, detail, {"ETag": _etag(version)} if version else None)


def _no_value(key: str) -> HTTPException:
    return HTTPException(404, f"state {key!r} has no value")


def _etag(version: int) -> str:
    return f'"{version}"'

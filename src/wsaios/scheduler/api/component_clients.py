"""The state, the relations and the rules of a scheduler, through any responder. A write is durable when it returns."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, ClassVar

import msgspec

from wsaios.kernel.goals.state_value import StateKey, StateValue
from wsaios.kernel.ports.component_calls import Component, call_of
from wsaios.kernel.ports.rules import RuleView
from wsaios.scheduler.requests import CallComponent, Request


class _ComponentClient:
    _component: ClassVar[Component]

    def __init__(self, ask: Callable[[Request[Any]], Awaitable[Any]]) -> None:
        self._ask = ask

    async def _call(self, method: str, /, *arguments: object, **options: object) -> Any:
        call = call_of(self._component, method, *arguments, **options)
        return msgspec.json.decode(await self._ask(CallComponent(call)))


class StateClient(_ComponentClient):
    """The methods of `StateStore` that a client can await."""

    _component = "state"

    async def get(self, key: str, default: Any = None) -> Any:
        """Return the value at `key`, or `default`."""
        fact = await self.read(key)
        return fact.value if fact.version else default

    async def read(self, key: str) -> StateValue:
        """Return the value at `key` together with its version. Without a value, that is None and version 0."""
        return StateValue(**await self._call("read", key))

    async def version(self, key: str) -> int:
        """Return the version of `key`, or 0 if it has no value."""
        return int(await self._call("version", key))

    async def snapshot(self) -> dict[str, Any]:
        """Return the whole state."""
        return dict(await self._call("snapshot"))

    async def list_keys(self, *, prefix: str = "", after: str = "", limit: int = 100) -> list[StateKey]:
        """Return one page of the keys; see `StateStore.list_keys`."""
        return msgspec.convert(await self._call("list_keys", prefix=prefix, after=after, limit=limit), list[StateKey])

    async def set(self, key: str, value: object, *, expected_version: int | None = None) -> None:
        """Set the value at `key`; see `StateStore.set`."""
        await self._call("set", key, value, expected_version=expected_version)

    async def delete(self, key: str, *, expected_version: int | None = None) -> bool:
        """Delete everything at or below `key`, and return whether there was anything."""
        return bool(await self._call("delete", key, expected_version=expected_version))

    async def update(
        self,
        values: Mapping[str, object] | None = None,
        *,
        delete: Sequence[str] = (),
        expected_versions: Mapping[str, int] | None = None,
    ) -> dict[str, int]:
        """Set and delete several keys atomically; see `StateStore.update`."""
        return dict(await self._call("update", values, delete=delete, expected_versions=expected_versions))


class RelationsClient(_ComponentClient):
    """The methods of `RelationStore` that a client can await."""

    _component = "relations"

    async def add_entity(self, eid: str, etype: str, /, **attrs: object) -> None:
        """Add an entity, or replace its type and attributes."""
        await self._call("add_entity", eid, etype, **attrs)

    async def update_entity(self, eid: str, /, **attrs: object) -> bool:
        """Set these attributes of an entity and keep its others. Return whether it exists."""
        return bool(await self._call("update_entity", eid, **attrs))

    async def remove_entity(self, eid: str) -> bool:
        """Remove an entity with all its links, and return whether it existed."""
        return bool(await self._call("remove_entity", eid))

    async def add_link(self, src: str, dst: str, ltype: str, props: Mapping[str, object] | None = None) -> bool:
        """Link two entities, and return whether both exist."""
        return bool(await self._call("add_link", src, dst, ltype, props))

    async def remove_link(self, src: str, dst: str, ltype: str) -> bool:
        """Remove a link, and return whether it existed."""
        return bool(await self._call("remove_link", src, dst, ltype))

    async def entity(self, eid: str) -> dict[str, Any] | None:
        """Return an entity as ``{"type", "attrs"}``, or None if it is unknown."""
        entity: dict[str, Any] | None = await self._call("entity", eid)
        return entity

    async def query(self, eid: str | None = None, ltype: str | None = None) -> dict[str, Any]:
        """Return entities and links; see `RelationStore.query`."""
        return dict(await self._call("query", eid, ltype))

    async def of_type(self, etype: str, attrs: Sequence[str] | None = None) -> list[dict[str, Any]]:
        """Return all entities of a type; see `RelationStore.of_type`."""
        return list(await self._call("of_type", etype, attrs))

    async def list_entities(
        self, *, etype: str | None = None, prefix: str = "", after: str = "", limit: int = 100
    ) -> list[dict[str, Any]]:
        """Return one page of the entities; see `RelationStore.list_entities`."""
        return list(await self._call("list_entities", etype=etype, prefix=prefix, after=after, limit=limit))

    async def list_links(
        self, eid: str | None = None, *, after: int = -1, limit: int = 100
    ) -> list[tuple[int, dict[str, Any]]]:
        """Return one page of the links; see `RelationStore.list_links`."""
        return [(position, link) for position, link in await self._call("list_links", eid, after=after, limit=limit)]

    async def neighbors(
        self, eid: str, depth: int = 1, *, ltype: str | None = None, direction: str = "both"
    ) -> dict[str, int]:
        """Return the entities within `depth` links, with their numbers of hops; see `RelationStore.neighbors`."""
        return dict(await self._call("neighbors", eid, depth, ltype=ltype, direction=direction))

    async def closure(self, eid: str, *, ltype: str | None = None, direction: str = "out") -> dict[str, int]:
        """Return the transitive closure of an entity; see `RelationStore.closure`."""
        return dict(await self._call("closure", eid, ltype=ltype, direction=direction))

    async def paths(
        self, src: str, dst: str, *, ltype: str | None = None, max_depth: int = 10, limit: int = 100
    ) -> list[list[str]]:
        """Return the shortest paths from `src` to `dst`; see `RelationStore.paths`."""
        return list(await self._call("paths", src, dst, ltype=ltype, max_depth=max_depth, limit=limit))


class RulesClient(_ComponentClient):
    """Read access to the rules of the scheduler that leads."""

    _component = "rules"

    async def all(self) -> list[RuleView]:
        """Return the rules, each with the goals for which it fires. There are none while no scheduler is running."""
        return msgspec.convert(await self._call("all"), list[RuleView])

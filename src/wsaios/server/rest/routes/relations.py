"""The graph of entities and links."""

from typing import Annotated, Any, Final, Literal

import msgspec
from starlette.exceptions import HTTPException

from wsaios.scheduler.api.component_clients import RelationsClient
from wsaios.server.access.identity import Role
from wsaios.server.rest.models import Body
from wsaios.server.rest.parameters import PAGE_SIZE, Page, PageSize, page
from wsaios.server.rest.routing import Call, Routes

routes: Final = Routes("relations")
Direction = Literal["out", "in", "both"]
Count = Annotated[int, msgspec.Meta(ge=1)]
Position = Annotated[str, msgspec.Meta(pattern=r"^[0-9]{0,15}$", description="The `next` of the previous page.")]
LinkType = Annotated[str, msgspec.Meta(description="Only links of this type.")]


class Entity(Body):
    """An entity's type and attributes."""

    type: str
    attrs: dict[str, Any] = msgspec.field(default_factory=dict)


class ListedEntity(msgspec.Struct):
    """An entity with its id."""

    id: str
    type: str
    attrs: dict[str, Any]


class EntityAttributes(Body):
    """The attributes to set."""

    attrs: dict[str, Any]


class Link(Body):
    """A directed link. There is at most one of each type from `src` to `dst`."""

    src: str
    dst: str
    type: str
    props: dict[str, Any] = msgspec.field(default_factory=dict)


class Graph(msgspec.Struct):
    """Entities by id, and the links between them."""

    entities: dict[str, Entity]
    links: list[Link]


class Hops(msgspec.Struct):
    """The least number of links to each entity, nearest first."""

    hops: dict[str, int]


@routes.add("GET", "/relations", Role.ADMIN)
async def query_relations(call: Call, entity: str = "", link_type: LinkType = "") -> Graph:
    """Get the links that touch an entity, with the entities at their ends; by default the whole graph."""
    return msgspec.convert(await RelationsClient(call.guard.ask).query(entity or None, link_type or None), Graph)


@routes.add("GET", "/relations/entities", Role.ADMIN)
async def list_entities(
    call: Call, entity_type: str = "", prefix: str = "", cursor: str = "", limit: PageSize = PAGE_SIZE
) -> Page[ListedEntity]:
    """List the entities of a type whose ids start with `prefix`, sorted by id; by default all."""
    relations = RelationsClient(call.guard.ask)
    entities = await relations.list_entities(etype=entity_type or None, prefix=prefix, after=cursor, limit=limit)
    return page([ListedEntity(**entity) for entity in entities], limit, lambda entity: entity.id)


@routes.add("GET", "/relations/entities/{entity:path}", Role.ADMIN)
async def get_entity(call: Call, entity: str) -> Entity:
    """Get an entity."""
    fields = await RelationsClient(call.guard.ask).entity(entity)
    if fields is None:
        raise _unknown(entity)
    return Entity(**fields)


@routes.add("PUT", "/relations/entities/{entity:path}", Role.ADMIN, status=204)
async def put_entity(call: Call, entity: str, body: Entity) -> None:
    """Add an entity, or replace its type and attributes."""
    await RelationsClient(call.guard.ask).add_entity(entity, body.type, **body.attrs)


@routes.add("PATCH", "/relations/entities/{entity:path}", Role.ADMIN, status=204)
async def update_entity(call: Call, entity: str, body: EntityAttributes) -> None:
    """Set some attributes of an entity, and keep its others."""
    if not await RelationsClient(call.guard.ask).update_entity(entity, **body.attrs):
        raise _unknown(entity)


@routes.add("DELETE", "/relations/entities/{entity:path}", Role.ADMIN, status=204)
async def remove_entity(call: Call, entity: str) -> None:
    """Remove an entity with all its links."""
    if not await RelationsClient(call.guard.ask).remove_entity(entity):
        raise _unknown(entity)


@routes.add("GET", "/relations/links", Role.ADMIN)
async def list_links(call: Call, entity: str = "", cursor: Position = "", limit: PageSize = PAGE_SIZE) -> Page[Link]:
    """List the links that touch an entity, oldest first; by default all."""
    links = await RelationsClient(call.guard.ask).list_links(
        entity or None, after=int(cursor.strip() or -1), limit=limit
    )
    positions = page([position for position, _ in links], limit, str)
    return Page([Link(**link) for _, link in links], positions.next)


@routes.add("POST", "/relations/links", Role.ADMIN, status=204)
async def add_link(call: Call, body: Link) -> None:
    """Link two entities, or replace the properties of their link."""
    if not await RelationsClient(call.guard.ask).add_link(body.src, body.dst, body.type, body.props):
        raise HTTPException(422, f"the entities {body.src!r} and {body.dst!r} must both exist")


@routes.add("DELETE", "/relations/links", Role.ADMIN, status=204)
async def remove_link(call: Call, src: str = "", dst: str = "", link_type: str = "") -> None:
    """Remove a link. All three parameters are needed."""
    if not await RelationsClient(call.guard.ask).remove_link(src, dst, link_type):
        raise HTTPException(404, f"there is no link {link_type!r} from {src!r} to {dst!r}")


@routes.add("GET", "/relations/neighbors/{entity:path}", Role.ADMIN)
async def list_neighbors(
    call: Call, entity: str, depth: Count = 1, link_type: LinkType = "", direction: Direction = "both"
) -> Hops:
    """List the entities within `depth` links of one."""
    relations = RelationsClient(call.guard.ask)
    return Hops(await relations.neighbors(entity, depth, ltype=link_type or None, direction=direction))


@routes.add("GET", "/relations/closure/{entity:path}", Role.ADMIN)
async def list_closure(call: Call, entity: str, link_type: LinkType = "", direction: Direction = "out") -> Hops:
    """List all entities that links lead to from one."""
    return Hops(await RelationsClient(call.guard.ask).closure(entity, ltype=link_type or None, direction=direction))


@routes.add("GET", "/relations/paths", Role.ADMIN)
async def list_paths(
    call: Call, src: str = "", dst: str = "", link_type: LinkType = "", max_depth: Count = 10, limit: Count = 100
) -> Page[list[str]]:
    """List the shortest paths from `src` to `dst`, which are both needed."""
    relations = RelationsClient(call.guard.ask)
    return Page(await relations.paths(src, dst, ltype=link_type or None, max_depth=max_depth, limit=limit))


def _unknown(entity: str) -> HTTPException:
    return HTTPException(404, f"there is no entity {entity!r}")

"""A store of entities and directed links. A link is identified by its source, destination and type."""

from collections.abc import Collection, Iterable, Iterator
from functools import partial
from heapq import nsmallest
from itertools import islice
from typing import Any, Final, TypedDict

import msgspec

from wsaios.kernel.codec.json_value import bounded, checked, copied, same
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.change import Change, Sink
from wsaios.scheduler.components.relations.search import hops_from, simple_paths

_ENTITY: Final = "entity:"
_LINK: Final = "link:"
_DIRECTIONS: Final = ("out", "in", "both")
_MAX_PATH_LINKS: Final = 100
_MAX_PATHS: Final = 10_000
_LinkKey = tuple[str, str, str]


class EntityView(TypedDict):
    """An entity in the result of `RelationStore.query`."""

    type: str
    attrs: dict[str, Any]


class ListedEntity(EntityView):
    """An entity with its id."""

    id: str


class LinkView(TypedDict):
    """A link in the result of `RelationStore.query`."""

    src: str
    dst: str
    type: str
    props: dict[str, Any]


class Query(TypedDict):
    """The result of `RelationStore.query`: entities by id, and links. Both ends of every link are in `entities`."""

    entities: dict[str, EntityView]
    links: list[LinkView]


class _Entity(msgspec.Struct, frozen=True):
    type: str
    attrs: dict[str, Any]
    seq: int


class _Link(msgspec.Struct, frozen=True):
    src: str
    dst: str
    type: str
    props: dict[str, Any]
    seq: int


class RelationStore:
    """A graph of entities and directed, typed links. Queries return them in insertion order.

    If `sink` is given, it receives every change, as one fact per entity or link. `revision` changes whenever the
    graph does.
    """

    component: Final = "relations"

    def __init__(self, *, sink: Sink | None = None) -> None:
        self._sink = sink
        self._loaded = False
        # The entities and links that were removed before `load`, which has to remove them from the stored ones too.
        self._remove_on_load: dict[str | _LinkKey, None] = {}
        self.revision = 0
        self._clear()

    def _clear(self) -> None:
        self._entities: dict[str, _Entity] = {}
        self._links: dict[_LinkKey, _Link] = {}
        self._by_entity: dict[str, dict[_LinkKey, None]] = {}
        self._by_type: dict[str, dict[_LinkKey, None]] = {}
        self._next_seq = 0

    def add_entity(self, eid: str, etype: str, **attrs: object) -> None:
        """Add an entity. If the id exists, replace its type and all its attributes, and keep its links.

        To change only some attributes, use `update_entity`.

        Raises:
            InvalidInput: the id or type is not a non-empty string, or an attribute is not JSON.
        """
        _check_string(eid, "entity id")
        _check_string(etype, "entity type")
        self._put_entity(eid, etype, _checked_dict(attrs, f"attributes of entity {eid!r}"))

    def update_entity(self, eid: str, /, **attrs: object) -> bool:
        """Set these attributes of an entity, keep its others, and return True. If it is unknown, return False.

        Raises:
            InvalidInput: the id is not a non-empty string, or an attribute is not JSON.
        """
        _check_string(eid, "entity id")
        known = self._entities.get(eid)
        merged = _checked_dict({**(known.attrs if known else {}), **attrs}, f"attributes of entity {eid!r}")
        if known is not None:
            self._put_entity(eid, known.type, merged)
        return known is not None

    def remove_entity(self, eid: str) -> bool:
        """Remove an entity with all its links, and return whether it existed."""
        _check_string(eid, "entity id")
        self._remember_removal(eid)
        for key in list(self._by_entity.get(eid, ())):
            self.remove_link(*key)
        if self._entities.pop(eid, None) is None:
            return False
        self._emit(_ENTITY + eid, None)
        return True

    def remove_link(self, src: str, dst: str, ltype: str) -> bool:
        """Remove a link, and return whether it existed."""
        key = (src, dst, ltype)
        for value, what in zip(key, ("entity id", "entity id", "link type"), strict=True):
            _check_string(value, what)
        self._remember_removal(key)
        if self._links.pop(key, None) is None:
            return False
        for index, name in [*((self._by_entity, end) for end in {src, dst}), (self._by_type, ltype)]:
            del index[name][key]
            if not index[name]:
                del index[name]
        self._emit(_link_fact(key), None)
        return True

    def add_link(self, src: str, dst: str, ltype: str, props: dict[str, object] | None = None) -> bool:
        """Link two entities and return True. If either is unknown, change nothing and return False.

        There is at most one link of each type from `src` to `dst`; adding it again replaces its properties.

        Raises:
            InvalidInput: the type is not a non-empty string, or the properties are not a JSON object.
        """
        _check_string(ltype, "link type")
        where = f"properties of link {src!r} → {dst!r}"
        plain = _checked_dict({} if props is None else props, where)
        if src not in self._entities or dst not in self._entities:
            return False
        self._put_link(src, dst, ltype, plain)
        return True

    def query(self, eid: str | None = None, ltype: str | None = None) -> Query:
        """Return the links that touch the entity `eid` and have the type `ltype`, with the entities at their ends.

        The result is ``{"entities": {id: {"type", "attrs"}}, "links": [{"src", "dst", "type", "props"}]}``. An omitted
        argument matches everything, and with no arguments the whole graph is returned. The entity `eid` is included
        even if it has no matching links. An unknown id or type matches nothing.
        """
        candidates = (self._links[key] for key in self._candidates(eid, ltype))
        links = [link for link in candidates if ltype is None or link.type == ltype]
        if eid is None and ltype is None:
            seen = dict.fromkeys(self._entities)
        else:
            seen = {eid: None} if eid is not None and eid in self._entities else {}
            seen |= dict.fromkeys(end for link in links for end in (link.src, link.dst))
        return {
            "entities": {known: _entity_view(self._entities[known]) for known in seen},
            "links": [_link_view(link) for link in links],
        }

    def entity(self, eid: str) -> EntityView | None:
        """Return an entity as ``{"type", "attrs"}``, or None if it is unknown."""
        known = self._entities.get(eid)
        return None if known is None else _entity_view(known)

    def of_type(self, etype: str, attrs: Collection[str] | None = None) -> list[ListedEntity]:
        """Return all entities of a type, each as ``{"id", "type", "attrs"}``. `attrs` selects attributes."""
        if isinstance(attrs, str):
            raise InvalidInput("attrs", f"must be a list of names, such as [{attrs!r}]")
        return [_listed_entity(eid, entity, attrs) for eid, entity in self._entities.items() if entity.type == etype]

    def list_entities(
        self, *, etype: str | None = None, prefix: str = "", after: str = "", limit: int = 100
    ) -> list[ListedEntity]:
        """Return up to `limit` entities of the type `etype` whose ids start with `prefix`, sorted by id.

        To get the next page, pass the last id as `after`.
        """
        ids = (
            eid
            for eid, entity in self._entities.items()
            if eid > after and eid.startswith(prefix) and etype in {None, entity.type}
        )
        return [_listed_entity(eid, self._entities[eid]) for eid in nsmallest(limit, ids)]

    def list_links(self, eid: str | None = None, *, after: int = -1, limit: int = 100) -> list[tuple[int, LinkView]]:
        """Return up to `limit` links that touch `eid`, or any entity, as (position, link) in insertion order.

        To get the next page, pass the last position as `after`.
        """
        _check_count(limit, "limit")
        links = (self._links[key] for key in self._candidates(eid, None))
        later = (link for link in links if link.seq > after)
        return [(link.seq, _link_view(link)) for link in islice(later, limit)]

    def neighbors(
        self, eid: str, depth: int = 1, *, ltype: str | None = None, direction: str = "both"
    ) -> dict[str, int]:
        """Return the other entities within `depth` links of `eid`, nearest first, each with its number of hops.

        `direction` is ``"out"`` to follow links, ``"in"`` to go against them, or ``"both"``. With `ltype`, only links
        of that type count.

        Raises:
            InvalidInput: the depth or direction is invalid.
        """
        _check_string(eid, "entity id")
        _check_count(depth, "depth")
        if direction not in _DIRECTIONS:
            raise InvalidInput("direction", f"must be one of {', '.join(_DIRECTIONS)}, not {direction!r:.80}")
        return hops_from(eid, partial(self._adjacent, ltype, direction), depth)

    def closure(self, eid: str, *, ltype: str | None = None, direction: str = "out") -> dict[str, int]:
        """Return all entities that can be reached from `eid`, like `neighbors` without a limit on the depth.

        By default, links are followed only in their own direction.
        """
        return self.neighbors(eid, len(self._entities) + 1, ltype=ltype, direction=direction)

    def paths(
        self, src: str, dst: str, *, ltype: str | None = None, max_depth: int = 10, limit: int = 100
    ) -> list[list[str]]:
        """Return the `limit` shortest paths from `src` to `dst` with at most `max_depth` links, as lists of ids.

        A path follows the direction of its links and visits no entity twice.

        Raises:
            InvalidInput: `max_depth` is not from 1 to 100, `limit` is not from 1 to 10,000, or the search is too large.
        """
        _check_string(src, "entity id")
        _check_count(max_depth, "max_depth", _MAX_PATH_LINKS)
        _check_count(limit, "limit", _MAX_PATHS)
        remaining = {dst: 0} | self.neighbors(dst, max_depth, ltype=ltype, direction="in")
        return simple_paths(src, partial(self._adjacent, ltype, "out"), remaining, max_depth, limit)

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored entities and links from (key, value) pairs.

        The first call keeps the entities and links that were added before it: it applies them on top of the stored
        ones, and sends them to the sink again, in place of the changes sent earlier. Later calls replace the whole
        graph with `facts`.
        """
        entities, links = ({}, {}) if self._loaded else (self._entities, self._links)
        self._loaded = True
        self._clear()
        self._restore(facts)
        self.revision += 1
        removed = self._remove_on_load
        self._remove_on_load = {}
        for entity_or_link in removed:
            if isinstance(entity_or_link, str):
                self.remove_entity(entity_or_link)
            else:
                self.remove_link(*entity_or_link)
        for eid, entity in entities.items():
            self._put_entity(eid, entity.type, entity.attrs, emit=True)
        for link in links.values():
            self._put_link(link.src, link.dst, link.type, link.props, emit=True)

    def _restore(self, facts: Iterable[tuple[str, object]]) -> None:
        entities: list[tuple[int, str, _Entity]] = []
        links: list[tuple[int, _Link]] = []
        for key, value in facts:
            if key.startswith(_ENTITY):
                entity = msgspec.convert(value, _Entity)
                entities.append((entity.seq, key.removeprefix(_ENTITY), entity))
            else:
                link = msgspec.convert(value, _Link)
                links.append((link.seq, link))
        for _, eid, entity in sorted(entities, key=lambda row: row[0]):
            self._entities[eid] = entity
        for _, link in sorted(links, key=lambda row: row[0]):
            # A standby may have linked an entity that the leader removed.
            if link.src in self._entities and link.dst in self._entities:
                self._index(link)
        self._next_seq = max([seq + 1 for seq, *_ in entities] + [seq + 1 for seq, _ in links], default=0)

    def _remember_removal(self, removed: str | _LinkKey) -> None:
        if self._sink is not None and not self._loaded:
            self._remove_on_load[removed] = None

    def _adjacent(self, ltype: str | None, direction: str, eid: str) -> Iterator[str]:
        for src, dst, kind in self._by_entity.get(eid, ()):
            is_outgoing = src == eid
            if ltype in {None, kind} and direction != ("in" if is_outgoing else "out"):
                yield dst if is_outgoing else src

    def _candidates(self, eid: str | None, ltype: str | None) -> Iterable[_LinkKey]:
        if eid is not None:
            return self._by_entity.get(eid, {})
        return self._links if ltype is None else self._by_type.get(ltype, {})

    def _put_entity(self, eid: str, etype: str, attrs: dict[str, Any], *, emit: bool = False) -> None:
        known = self._entities.get(eid)
        if known and known.type == etype and same(known.attrs, attrs) and not emit:
            return
        entity = _Entity(etype, attrs, known.seq if known else self._take_seq())
        self._entities[eid] = entity
        self._emit(_ENTITY + eid, entity)

    def _put_link(self, src: str, dst: str, ltype: str, props: dict[str, Any], *, emit: bool = False) -> None:
        known = self._links.get((src, dst, ltype))
        if known and same(known.props, props) and not emit:
            return
        link = _Link(src, dst, ltype, props, known.seq if known else self._take_seq())
        self._index(link)
        self._emit(_link_fact((src, dst, ltype)), link)

    def _index(self, link: _Link) -> None:
        key = (link.src, link.dst, link.type)
        self._links[key] = link
        self._by_entity.setdefault(link.src, {})[key] = None
        self._by_entity.setdefault(link.dst, {})[key] = None
        self._by_type.setdefault(link.type, {})[key] = None

    def _take_seq(self) -> int:
        self._next_seq += 1
        return self._next_seq - 1

    def _emit(self, key: str, value: msgspec.Struct | None) -> None:
        self.revision += 1
        if self._sink is not None:
            self._sink(Change(self.component, key, msgspec.to_builtins(value)))


def _link_fact(key: _LinkKey) -> str:
    return _LINK + msgspec.json.encode(key).decode()


def _check_count(value: object, what: str, most: int | None = None) -> None:
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value <= (most or value):
        raise InvalidInput(what, f"must be an integer from 1{f' to {most:,}' if most else ''}, not {value!r:.80}")


def _check_string(value: object, what: str) -> None:
    if not isinstance(value, str) or not value:
        raise InvalidInput(what, f"{value!r} is not a non-empty string")
    checked(value, what)


def _checked_dict(value: object, where: str) -> dict[str, Any]:
    plain = bounded(checked(value, where), where)
    if not isinstance(plain, dict):
        raise InvalidInput(where, f"{type(value).__name__} is not a dict")
    return plain


def _copied_dict(value: dict[str, Any]) -> dict[str, Any]:
    return {name: copied(item) for name, item in value.items()}


def _entity_view(entity: _Entity) -> EntityView:
    return {"type": entity.type, "attrs": _copied_dict(entity.attrs)}


def _listed_entity(eid: str, entity: _Entity, names: Collection[str] | None = None) -> ListedEntity:
    wanted = entity.attrs if names is None else names
    attrs = {name: copied(entity.attrs[name]) for name in wanted if name in entity.attrs}
    return {"id": eid, "type": entity.type, "attrs": attrs}


def _link_view(link: _Link) -> LinkView:
    return {"src": link.src, "dst": link.dst, "type": link.type, "props": _copied_dict(link.props)}

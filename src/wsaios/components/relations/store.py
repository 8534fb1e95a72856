"""A store of entities and directed links. A link is identified by its source, destination and type."""

from collections.abc import Iterable
from typing import Any, Final, TypedDict

import msgspec

from wsaios.kernel.codec.json_value import bounded, checked, copied, same
from wsaios.kernel.errors import InvalidInput
from wsaios.ports.change import Change, Sink

_ENTITY: Final = "entity:"
_LINK: Final = "link:"
_LinkKey = tuple[str, str, str]


class EntityView(TypedDict):
    """An entity in the result of `RelationStore.query`."""

    type: str
    attrs: dict[str, Any]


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

    If `sink` is given, it receives every change, as one fact per entity or link.
    """

    component: Final = "relations"

    def __init__(self, *, sink: Sink | None = None) -> None:
        self._sink = sink
        self._loaded = False
        self._clear()

    def _clear(self) -> None:
        self._entities: dict[str, _Entity] = {}
        self._links: dict[_LinkKey, _Link] = {}
        self._by_entity: dict[str, dict[_LinkKey, None]] = {}
        self._by_type: dict[str, dict[_LinkKey, None]] = {}
        self._next_seq = 0

    def add_entity(self, eid: str, etype: str, **attrs: object) -> None:
        """Add an entity. If the id exists, replace its type and all its attributes, and keep its links.

        Raises:
            InvalidInput: the id or type is not a non-empty string, or an attribute is not JSON.
        """
        _check_string(eid, "entity id")
        _check_string(etype, "entity type")
        self._put_entity(eid, etype, _object(attrs, f"attributes of entity {eid!r}"))

    def add_link(self, src: str, dst: str, ltype: str, props: dict[str, object] | None = None) -> bool:
        """Link two entities and return True. If either is unknown, change nothing and return False.

        There is at most one link of each type from `src` to `dst`; adding it again replaces its properties.

        Raises:
            InvalidInput: the type is not a non-empty string, or the properties are not a JSON object.
        """
        _check_string(ltype, "link type")
        where = f"properties of link {src!r} → {dst!r}"
        plain = _object({} if props is None else props, where)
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
        links = [self._links[key] for key in self._candidates(eid, ltype) if ltype is None or key[2] == ltype]
        if eid is None and ltype is None:
            seen = dict.fromkeys(self._entities)
        else:
            seen = {eid: None} if eid is not None and eid in self._entities else {}
            seen |= dict.fromkeys(end for link in links for end in (link.src, link.dst))
        return {
            "entities": {known: _entity_view(self._entities[known]) for known in seen},
            "links": [_link_view(link) for link in links],
        }

    def load(self, facts: Iterable[tuple[str, object]]) -> None:
        """Load stored entities and links from (key, value) pairs.

        The first call reapplies the entities and links added since construction on top of the stored ones and sends
        each to the sink again, superseding the changes sent before. Later calls replace the whole graph with `facts`.
        """
        entities, links = ({}, {}) if self._loaded else (self._entities, self._links)
        self._loaded = True
        self._clear()
        self._restore(facts)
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
            self._index(link)
        self._next_seq = max([seq + 1 for seq, *_ in entities] + [seq + 1 for seq, _ in links], default=0)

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
        self._emit(_LINK + msgspec.json.encode([src, dst, ltype]).decode(), link)

    def _index(self, link: _Link) -> None:
        key = (link.src, link.dst, link.type)
        self._links[key] = link
        self._by_entity.setdefault(link.src, {})[key] = None
        self._by_entity.setdefault(link.dst, {})[key] = None
        self._by_type.setdefault(link.type, {})[key] = None

    def _take_seq(self) -> int:
        self._next_seq += 1
        return self._next_seq - 1

    def _emit(self, key: str, value: msgspec.Struct) -> None:
        if self._sink is not None:
            self._sink(Change(self.component, key, msgspec.to_builtins(value)))


def _check_string(value: object, what: str) -> None:
    if not isinstance(value, str) or not value:
        raise InvalidInput(what, f"{value!r} is not a non-empty string")
    checked(value, what)


def _object(value: object, where: str) -> dict[str, Any]:
    plain = bounded(checked(value, where), where)
    if not isinstance(plain, dict):
        raise InvalidInput(where, f"{type(value).__name__} is not a dict")
    return plain


def _own(value: dict[str, Any]) -> dict[str, Any]:
    return {name: copied(item) for name, item in value.items()}


def _entity_view(entity: _Entity) -> EntityView:
    return {"type": entity.type, "attrs": _own(entity.attrs)}


def _link_view(link: _Link) -> LinkView:
    return {"src": link.src, "dst": link.dst, "type": link.type, "props": _own(link.props)}

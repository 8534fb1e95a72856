"""The relations component: a graph of entities and typed links."""

from wsaios.scheduler.components.relations.store import EntityView, LinkView, Query, RelationStore

__all__ = ["EntityView", "LinkView", "Query", "RelationStore"]

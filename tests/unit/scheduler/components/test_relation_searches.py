import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios import RelationStore
from wsaios.kernel.errors import InvalidInput
from wsaios.scheduler.components.relations import search

IDS = "abcde"
ids = st.sampled_from(IDS)
VERBS = ["link"] * 6 + ["unlink", "remove", "restart"]


def stored_in(facts):
    store = RelationStore(sink=lambda change: facts.update({change.key: change.value}))
    store.load([(key, value) for key, value in facts.items() if value is not None])
    return store


@settings(derandomize=True, max_examples=80, deadline=None)
@given(
    st.lists(st.tuples(st.sampled_from(VERBS), ids, ids, st.sampled_from("xy")), min_size=8, max_size=25),
    st.sampled_from([None, "x"]),
    st.integers(1, 4),
)
def test_searches_match_networkx_after_removals_and_restarts(script, ltype, depth):
    facts, links = {}, set()
    store = stored_in(facts)
    for verb, *link in script:
        if verb == "link":
            store.add_entity(link[0], "node")
            store.add_entity(link[1], "node")
            store.add_link(*link)
            links.add(tuple(link))
        elif verb == "unlink":
            assert store.remove_link(*link) == (tuple(link) in links)
            links.discard(tuple(link))
        elif verb == "remove":
            store.remove_entity(link[0])
            assert store.entity(link[0]) is None
            links = {each for each in links if link[0] not in each[:2]}
        else:
            store = stored_in(facts)
    found = {(each["src"], each["dst"], each["type"]) for each in store.query(ltype=ltype)["links"]}
    assert found == {each for each in links if ltype in {None, each[2]}}
    graph = nx.DiGraph([each[:2] for each in found])
    graph.add_nodes_from(IDS)
    for direction, model in {"out": graph, "in": graph.reverse(), "both": graph.to_undirected()}.items():
        near = nx.single_source_shortest_path_length(model, "a", depth)
        assert {"a": 0} | store.neighbors("a", depth, ltype=ltype, direction=direction) == near
    assert store.closure("a", ltype=ltype).keys() == nx.descendants(graph, "a")
    for end in "bcde":
        paths = store.paths("a", end, ltype=ltype, max_depth=depth)
        assert sorted(paths) == sorted(nx.all_simple_paths(graph, "a", end, depth))
        assert paths == sorted(paths, key=len)
        assert store.paths("a", end, ltype=ltype, max_depth=depth, limit=1) == paths[:1]


def test_update_entity_merges_attributes():
    store = RelationStore()
    store.add_entity("site", "website", tier=1, owner="ann")
    assert store.update_entity("site", tier=2, live=True)
    assert not store.update_entity("unknown", tier=2)
    assert store.query()["entities"] == {
        "site": {"type": "website", "attrs": {"tier": 2, "owner": "ann", "live": True}}
    }


def test_a_removal_before_loading_applies_to_the_stored_graph():
    facts = {}
    stored_in(facts).add_entity("old", "node")
    store = RelationStore(sink=lambda _: None)
    store.remove_entity("old")
    store.load(facts.items())
    assert store.entity("old") is None


def test_a_search_that_is_too_large_is_refused(monkeypatch):
    monkeypatch.setattr(search, "MAX_STEPS", 1)
    store = RelationStore()
    for eid in "abc":
        store.add_entity(eid, "node")
    store.add_link("a", "b", "x")
    store.add_link("b", "c", "x")
    with pytest.raises(InvalidInput, match="lower max_depth"):
        store.paths("a", "c")

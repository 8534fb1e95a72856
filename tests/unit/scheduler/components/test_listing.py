"""Paging through the state and the relations."""

from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios import RelationStore, StateStore

KEYS = st.lists(st.sampled_from(["a", "ab", "a-", "b", "页"]), min_size=3, max_size=3).map(".".join)


@settings(derandomize=True, max_examples=100, deadline=None)
@given(st.sets(KEYS, max_size=40), st.sampled_from(["", "a", "a.", "a.a", "ab.b.", "c"]), st.integers(1, 5))
def test_the_pages_of_the_state_have_each_matching_key_once(keys, prefix, limit):
    state = StateStore()
    state.update(dict.fromkeys(keys, 1))
    listed = []
    while page := state.list_keys(prefix=prefix, after=listed[-1] if listed else "", limit=limit):
        assert len(page) <= limit
        listed += [entry.key for entry in page]
    assert listed == sorted((key for key in keys if key.startswith(prefix)), key=lambda key: key.split("."))


def test_a_dict_is_one_key_and_a_long_value_is_visibly_cut():
    state = StateStore()
    state.update({"site": {"rank": 3}, "text": "x" * 1000})
    site, text = state.list_keys()
    assert (site.key, site.version, site.preview) == ("site", 1, '{"rank":3}')
    assert text.preview == '"' + "x" * 199 + "…"
    assert state.list_keys(prefix="site.rank") == [site]


def test_a_page_continues_after_a_key_that_has_been_deleted():
    state = StateStore()
    state.update({"a.x": 1, "b.x": 2, "c.a": 3})
    state.delete("b")
    assert [entry.key for entry in state.list_keys(after="b.x")] == ["c.a"]


def test_entities_and_links_are_filtered_and_continue_after_a_removal():
    relations = RelationStore()
    relations.add_entity("home", "site")
    for name in ("p3", "p1", "q1", "p2"):
        relations.add_entity(name, "page")
        relations.add_link("home", name, "has")
    assert [entity["id"] for entity in relations.list_entities(etype="page", limit=2)] == ["p1", "p2"]
    assert [entity["id"] for entity in relations.list_entities(prefix="p", after="p2")] == ["p3"]
    position, link = relations.list_links("home", limit=2)[-1]
    relations.remove_entity(link["dst"])
    assert [link["dst"] for _, link in relations.list_links("home", after=position)] == ["q1", "p2"]

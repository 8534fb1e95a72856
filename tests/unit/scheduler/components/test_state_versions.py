import copy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios import StateStore, StateValue
from wsaios.kernel.codec.json_value import MAX_BYTES
from wsaios.kernel.errors import InvalidInput, VersionConflict

KEYS = ["a", "b", "a.a", "a.b", "b.a", "a.a.a", "a.a.b"]
MISSING = object()
values = st.recursive(
    st.sampled_from([None, 2, 3]), lambda inner: st.dictionaries(st.sampled_from("ab"), inner), max_leaves=3
)
keys = st.sampled_from(KEYS)
steps = st.one_of(
    st.tuples(st.just("set"), keys, values), st.tuples(st.sampled_from(["delete", "restart"]), keys, st.none())
)


def stored_in(facts):
    def sink(change):
        facts[change.key] = change.value
        if change.value is None:
            del facts[change.key]

    store = StateStore(sink=sink)
    store.load(list(facts.items()))
    return store


def at(model, key):
    for part in key.split("."):
        if not isinstance(model, dict) or part not in model:
            return MISSING
        model = model[part]
    return model


def model_set(model, explicit, key, value):
    """`explicit` has the keys that were set as one value; any other dict vanishes with its last entry."""
    *above, last = key.split(".")
    for part in above:
        if not isinstance(model.get(part), dict):
            model[part] = {}
        model = model[part]
    model[last] = copy.deepcopy(value)
    explicit.add(key)


def model_delete(model, explicit, key):
    explicit -= {each for each in explicit if f"{each}.".startswith(f"{key}.")}
    parent, _, last = key.rpartition(".")
    holder = at(model, parent) if parent else model
    del holder[last]
    if parent and not holder and not any(key.startswith(f"{each}.") for each in explicit):
        model_delete(model, explicit, parent)


@settings(derandomize=True, max_examples=150, deadline=None)
@given(st.lists(steps, max_size=14))
def test_the_state_matches_a_dict_and_no_version_has_two_values(script):
    facts, model, explicit = {}, {}, set()
    store = stored_in(facts)
    highest = dict.fromkeys(KEYS, 0)
    for verb, key, value in script:
        before, revision = copy.deepcopy(model), store.revision
        if verb == "restart":
            store = stored_in(facts)
            assert store.revision == revision
        elif verb == "set":
            store.set(key, value, expected_version=store.version(key))
            model_set(model, explicit, key, value)
        elif store.delete(key):
            model_delete(model, explicit, key)
        assert store.snapshot() == model
        assert store.revision > revision or model == before
        for each in KEYS:
            version, now = store.version(each), at(model, each)
            assert (version == 0) == (now is MISSING)
            if version:
                assert version >= highest[each] + (now != at(before, each))
                highest[each] = version
            assert at(store.view([each.split("."), ("b", "x")]), each) == now


def test_a_conflict_names_both_versions_and_changes_nothing():
    store = StateStore()
    store.set("other", 1)
    store.set("n", "first", expected_version=0)
    store.set("n", "second", expected_version=1)
    with pytest.raises(VersionConflict) as raised:
        store.update({"other": 2}, delete=["n"], expected_versions={"other": 1, "n": 1})
    assert (raised.value.key, raised.value.expected, raised.value.actual) == ("n", 1, 2)
    assert (store.read("n"), store.read("other")) == (StateValue("second", 2), StateValue(1, 1))


def test_watchers_see_an_update_only_when_it_is_complete():
    store, seen = StateStore(), []
    store.update({"bank.a": 10, "bank.b": 0, "bank.c": 0})
    store.watch("bank", lambda *change: seen.append(change[2]))
    store.watch("bank.c", lambda *change: seen.append((change, store.get("bank.b"))))
    assert store.update({"bank.a": 4, "bank.b": 6}, delete=["bank.c"]) == {"bank.a": 2, "bank.b": 2}
    assert seen == [{"a": 4, "b": 6}, (("bank.c", 0, None), 6)]


@pytest.mark.parametrize(
    "update, message",
    [
        ({"values": {"x": 1, "y": float("nan")}}, "not a number"),
        ({"values": {"x": 1}, "delete": ["x.y"]}, "overlap"),
        ({"values": {"x": 1}, "delete": "big"}, "list of state keys"),
        ({"values": {"x": 1}, "expected_versions": {"x": "0"}}, "integer"),
        ({"values": {"x": 1, "big.a": "a" * (MAX_BYTES // 2), "big.b": "b" * (MAX_BYTES // 2)}}, "the limit"),
    ],
)
def test_an_invalid_update_changes_nothing(update, message):
    store = StateStore()
    store.set("big", {})
    with pytest.raises(InvalidInput, match=message):
        store.update(**update)
    assert (store.snapshot(), store.revision) == ({"big": {}}, 1)


def test_facts_without_versions_load_and_a_deletion_before_loading_applies_to_them():
    store = StateStore(sink=lambda _: None)
    store.delete("gone")
    store.load([("gone", {"value": 1}), ("kept", {"value": 2})])
    assert (store.snapshot(), store.version("kept")) == ({"kept": 2}, 1)

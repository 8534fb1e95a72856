"""Records: written by commits, read by key or range, and pruned when they expire."""

from tests.conformance.ledger.ledger_owner import NOW_US
from wsaios.kernel.ports.ledger import RecordsBetween, RecordsByKey, RecordsUnder
from wsaios.kernel.storage.record import Record, RecordChange


def found(owner, query):
    return owner.ledger.reads().asked(query).records


def keys(owner, low="", high="\U0010ffff", limit=100, descending=False, now_us=NOW_US):
    return [each.key for each in found(owner, RecordsBetween("c", low, high, limit, descending, now_us))]


def test_the_last_change_of_a_key_in_a_commit_wins(owner):
    owner.write(records=[RecordChange("c", key, b"old") for key in "abc"])
    changes = [("a", None), ("a", b""), ("b", b"1"), ("b", None), ("c", b"1"), ("c", b"\0\xff"), ("never", None)]
    owner.write(records=[*(RecordChange("c", *each) for each in changes), RecordChange("other", "b", b"x")])
    assert found(owner, RecordsByKey("c", ("c", "b", "a", "a"), NOW_US)) == [Record("a", b""), Record("c", b"\0\xff")]


def test_a_range_is_in_code_point_order_and_excludes_its_end(owner):
    ordered = ["Z", "a", "a\0", "a\0b", "a/1", "b", "é", "中", "\U0001f600"]
    owner.write(records=[RecordChange("c", key, b"v") for key in reversed(ordered)])
    assert keys(owner) == ordered
    assert keys(owner, "a\0", "b") == ["a\0", "a\0b", "a/1"]
    assert keys(owner, "a", "é", limit=2, descending=True) == ["b", "a/1"]


def test_several_prefixes_are_read_in_one_query(owner):
    stored = ["a", "a/", "a/1", "a/中", "a0", "b/1", "中/1"]
    hidden = [RecordChange("other", "a/2", b"v"), RecordChange("c", "a/expired", b"v", NOW_US - 1)]
    owner.write(records=[*(RecordChange("c", key, b"v") for key in stored), *hidden])
    records = found(owner, RecordsUnder("c", ("中/", "none/", "a/"), NOW_US))
    assert records == [Record(key, b"v") for key in ("a/", "a/1", "a/中", "中/1")]


def test_an_expired_record_is_hidden_and_then_pruned(owner):
    expiries = {"later": NOW_US * 2, "never": 0, "past": NOW_US - 1}
    owner.write(records=[RecordChange("c", key, b"v", at_us) for key, at_us in expiries.items()])
    assert keys(owner) == ["later", "never"]
    assert found(owner, RecordsByKey("c", ("past",), NOW_US)) == []
    assert keys(owner, now_us=0) == ["later", "never", "past"]
    assert owner.ledger.prune(0, 100) == 1
    assert keys(owner, now_us=0) == ["later", "never"]

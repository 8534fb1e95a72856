"""Records: written by commits, read by key or range, and pruned when they expire."""

from tests.conformance.ledger.desk import NOW_US
from wsaios.kernel.ports.ledger import RecordsBetween, RecordsByKey
from wsaios.kernel.record import Record, RecordChange


def found(desk, query):
    return desk.ledger.reads().asked(query).records


def keys(desk, low="", high="\U0010ffff", limit=100, descending=False, now_us=NOW_US):
    return [each.key for each in found(desk, RecordsBetween("c", low, high, limit, descending, now_us))]


def test_the_last_change_of_a_key_in_a_commit_wins(desk):
    desk.write(records=[RecordChange("c", key, b"old") for key in "abc"])
    changes = [("a", None), ("a", b""), ("b", b"1"), ("b", None), ("c", b"1"), ("c", b"\0\xff"), ("never", None)]
    desk.write(records=[*(RecordChange("c", *each) for each in changes), RecordChange("other", "b", b"x")])
    assert found(desk, RecordsByKey("c", ("c", "b", "a", "a"), NOW_US)) == [Record("a", b""), Record("c", b"\0\xff")]


def test_a_range_is_in_code_point_order_and_excludes_its_end(desk):
    ordered = ["Z", "a", "a\0", "a\0b", "a/1", "b", "é", "中", "\U0001f600"]
    desk.write(records=[RecordChange("c", key, b"v") for key in reversed(ordered)])
    assert keys(desk) == ordered
    assert keys(desk, "a\0", "b") == ["a\0", "a\0b", "a/1"]
    assert keys(desk, "a", "é", limit=2, descending=True) == ["b", "a/1"]


def test_an_expired_record_is_hidden_and_then_pruned(desk):
    expiries = {"later": NOW_US * 2, "never": 0, "past": NOW_US - 1}
    desk.write(records=[RecordChange("c", key, b"v", at_us) for key, at_us in expiries.items()])
    assert keys(desk) == ["later", "never"]
    assert found(desk, RecordsByKey("c", ("past",), NOW_US)) == []
    assert keys(desk, now_us=0) == ["later", "never", "past"]
    assert desk.ledger.prune(0, 100) == 1
    assert keys(desk, now_us=0) == ["later", "never"]

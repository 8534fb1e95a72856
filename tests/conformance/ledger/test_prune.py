"""What goes after its retention time, in small steps, and what stays."""

import pytest

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner, batch, outcome, shard, task
from wsaios.kernel.errors import Fenced
from wsaios.kernel.ports.ledger import (
    ById,
    Commit,
    DependentsOf,
    IdempotencyOf,
    IdempotencyRow,
    KeyRange,
    Payload,
    RecordsByKey,
    Removal,
    StoredTaskIds,
)
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange

LATER_US = NOW_US + 1_000_000


def _ended(owner: LedgerOwner, *numbers: int, at_us: int = NOW_US, of: int = 1) -> None:
    rows = owner.add(*(task(number, shard=of) for number in numbers))
    owner.end(*(outcome(row, ended_us=at_us) for row in rows), results=[Payload(row.id, 0, b"1") for row in rows])


def _left(owner: LedgerOwner) -> list[int]:
    return [number for number, _ in owner.ledger.reads().ended_ids(0, 1 << 62, 1000)]


def test_old_outcomes_are_pruned_with_their_related_rows(owner: LedgerOwner) -> None:
    _ended(owner, 1, 2)
    _ended(owner, 3, at_us=LATER_US)
    owner.add(task(4, State.PENDING), links=[(1, 4), (3, 4)], spilled=[(1, 0, "[]"), (3, 0, "[]")])
    assert owner.ledger.prune(LATER_US, 100) == 2
    assert _left(owner) == [3]
    told = owner.ledger.commit(Commit(owner.epoch, NOW_US, fetch=[1, 2, 3, 4], questions=[DependentsOf(1, 9)]))
    assert sorted(told.payloads) == [3, 4]
    assert told.answers[0].links == []
    owner.write(spilled=[(1, 0, "[]")])
    assert owner.ledger.prune(LATER_US, 100) == 0


def test_pruning_goes_in_steps_oldest_first(owner: LedgerOwner) -> None:
    for number in range(1, 8):
        _ended(owner, number, at_us=NOW_US - number)
    assert owner.ledger.prune(LATER_US, 3) == 3
    assert _left(owner) == [1, 2, 3, 4]
    assert owner.ledger.prune(LATER_US, 3) == 3
    assert owner.ledger.prune(LATER_US, 3) == 1
    assert owner.ledger.prune(LATER_US, 3) == 0


def test_rows_of_a_kept_or_unfinished_batch_stay(owner: LedgerOwner) -> None:
    owner.write(shards=[shard(2, batch=50), shard(3, batch=51), shard(4, batch=52)])
    owner.write(
        batches=[
            batch(50, keep=True, rows=1, ended={6: 1}),
            batch(51, rows=2, ended={6: 1}),
            batch(52, rows=1, ended={6: 1}),
        ]
    )
    for number in (2, 3, 4):
        _ended(owner, number, of=number)
    _ended(owner, 9)
    assert owner.ledger.prune(LATER_US, 1) == 1
    assert owner.ledger.prune(LATER_US, 1) == 1
    assert owner.ledger.prune(LATER_US, 1) == 0
    assert _left(owner) == [2, 3]
    owner.write(batches=[batch(50, rows=1, ended={6: 1})])
    assert owner.ledger.prune(LATER_US, 1) == 1
    assert _left(owner) == [3]


def test_the_retention_of_a_row_counts_from_the_end_of_its_batch(owner: LedgerOwner) -> None:
    owner.write(shards=[shard(2, batch=50)], batches=[batch(50, rows=2, ended={6: 1})])
    _ended(owner, 1, of=2)
    owner.now_us = LATER_US
    _ended(owner, 2, of=2, at_us=LATER_US)
    owner.write(batches=[batch(50, rows=2, ended={6: 2})])
    assert owner.ledger.prune(LATER_US, 10) == 0
    owner.now_us += 1000
    owner.write(batches=[batch(50, rows=2, ended={6: 2}, meta={"changed": True})])
    assert owner.ledger.prune(LATER_US + 100, 10) == 2


def test_the_rows_of_a_deleted_batch_go_in_steps_whatever_their_age(owner: LedgerOwner) -> None:
    batches = [batch(50, keep=True, rows=3, ended={6: 3}), batch(51, keep=True, rows=1, ended={6: 1})]
    owner.write(shards=[shard(2, batch=50), shard(3, batch=51)], batches=batches)
    _ended(owner, 1, 2, 3, of=2, at_us=LATER_US)
    _ended(owner, 4, of=3)
    _ended(owner, 5)
    assert owner.ledger.delete_batch(50)
    assert owner.ledger.reads().batch(50) is None
    assert owner.ledger.prune(0, 2) == 2
    owner.reopen()
    assert owner.ledger.prune(0, 2) == 1
    assert _left(owner) == [4, 5]


def test_an_unfinished_or_unknown_batch_is_not_deleted(owner: LedgerOwner) -> None:
    owner.write(batches=[batch(50, rows=2, ended={6: 1}), batch(51, state=0)])
    assert [owner.ledger.delete_batch(number) for number in (50, 51, 52)] == [False] * 3
    assert owner.ledger.reads().batch(50) is not None


def test_a_parent_is_kept_until_its_dependents_are_released(owner: LedgerOwner) -> None:
    _ended(owner, 1)
    owner.write(releases=[1])
    assert owner.ledger.prune(LATER_US, 10) == 0
    owner.write(releases_done=[1])
    assert owner.ledger.prune(LATER_US, 10) == 1


def test_the_ids_of_pruned_tasks_are_no_longer_stored(owner: LedgerOwner) -> None:
    _ended(owner, 1)
    _ended(owner, 2, at_us=LATER_US)
    owner.add(task(3))
    owner.ledger.prune(LATER_US, 10)
    assert owner.ask(StoredTaskIds((4, 3, 2, 1))).ids == [2, 3]
    assert owner.ask(StoredTaskIds(())).ids == []


def test_live_tasks_are_never_pruned(owner: LedgerOwner) -> None:
    owner.add(task(1), task(2, State.RUNNING))
    assert owner.ledger.prune(1 << 62, 10) == 0
    assert [row.id for row in owner.ask(ById((1, 2))).tasks] == [1, 2]


def test_a_finished_batch_goes_with_its_last_row(owner: LedgerOwner) -> None:
    owner.write(shards=[shard(2, batch=50)], batches=[batch(50, rows=2, ended={6: 2}), batch(51, created_us=LATER_US)])
    _ended(owner, 1, 2, of=2)
    owner.ledger.prune(LATER_US, 1)
    assert owner.ledger.reads().batch(50) is not None
    owner.ledger.prune(LATER_US, 10)
    assert owner.ledger.reads().batch(50) is None
    assert owner.ledger.reads().batch(51) is not None
    assert owner.reopen().shards == []


def test_shards_that_a_core_may_still_use_stay_until_the_next_owner(owner: LedgerOwner) -> None:
    _ended(owner, 1)
    assert owner.ledger.prune(LATER_US, 10) == 1
    owner.add(task(2))
    assert owner.reopen().shards == [shard(1)]


def test_shards_that_no_core_holds_go_when_their_last_task_did(owner: LedgerOwner) -> None:
    owner.write(shards=[shard(number) for number in range(2, 7)] + [shard(7, batch=70)], batches=[batch(70, state=0)])
    _ended(owner, 1)
    _ended(owner, 2, of=2)
    owner.add(task(3, shard=3), task(4, State.PENDING, shard=4))
    assert owner.ledger.prune(NOW_US, 9, [2, 5]) == 1
    assert owner.ledger.prune(LATER_US, 9, [2, 5]) == 2 + 1
    assert owner.ledger.prune(LATER_US, 1, []) == 1
    assert owner.ledger.prune(LATER_US, 9, []) == 1
    owner.add(task(5, shard=7), task(6, shard=3))
    owner.write(shards=[shard(number) for number in (1, 2, 5, 6)])


def test_expired_keys_are_pruned(owner: LedgerOwner) -> None:
    rows = [IdempotencyRow("t", key, 1, "d", NOW_US + place) for key, place in (("a", 10), ("b", 20), ("c", 90))]
    owner.write(keys=rows)
    owner.now_us = NOW_US + 50
    owner.write(releases=[1])
    assert owner.ledger.prune(NOW_US, 1) == 1
    assert owner.ledger.prune(NOW_US, 5) == 1
    assert owner.ledger.prune(NOW_US, 5) == 0
    asked = (("t", "a"), ("t", "b"), ("t", "c"))
    assert owner.ask(IdempotencyOf(asked, NOW_US)).keys == [rows[2]]


def test_an_idempotency_key_outlives_its_task(owner: LedgerOwner) -> None:
    row = IdempotencyRow("t", "a", 1, "d", LATER_US * 2)
    _ended(owner, 1)
    owner.write(keys=[row])
    assert owner.ledger.prune(LATER_US, 10) == 1
    assert owner.ask(IdempotencyOf((("t", "a"),), NOW_US)).keys == [row]


def test_old_values_of_facts_go(owner: LedgerOwner) -> None:
    for value in range(3):
        owner.write(facts=[("state", "a", value)])
    owner.now_us = LATER_US
    owner.write(facts=[("state", "a", 3)])
    assert owner.ledger.prune(LATER_US, 2) == 2
    assert owner.ledger.prune(LATER_US, 2) == 1
    assert owner.ledger.prune(LATER_US, 2) == 0
    assert owner.reopen().facts == [("state", "a", 3)]


def test_the_values_of_one_fact_that_are_kept_are_bounded(owner: LedgerOwner) -> None:
    owner.write(facts=[("state", "a", value) for value in range(100)])
    owner.write(facts=[("state", "a", None)])
    owner.write(facts=[("state", "a", value) for value in range(100)])
    assert owner.ledger.prune(LATER_US, 1000) == 64
    assert owner.reopen().facts == [("state", "a", 99)]


def test_pruning_under_a_stale_epoch_is_refused(owner: LedgerOwner) -> None:
    _ended(owner, 1)
    owner.ledger.commit(Commit(owner.epoch, owner.now_us, releases=[5]))
    assert owner.ledger.prune(LATER_US, 1) == 1
    owner.reopen()
    assert owner.ledger.prune(LATER_US, 1) == 0
    with pytest.raises(Fenced):
        owner.ledger.commit(Commit(owner.epoch - 1, owner.now_us, releases=[6]))


def test_named_tasks_are_deleted_unless_they_are_unfinished_or_needed(owner: LedgerOwner) -> None:
    _ended(owner, 1, 2, 3, at_us=LATER_US)
    owner.add(task(4))
    owner.write(releases=[2])
    assert owner.ledger.delete_tasks([1, 2, 4, 5]) == 1
    assert _left(owner) == [2, 3]


def test_a_removal_is_erased_in_parts_and_nothing_beside_it(owner: LedgerOwner) -> None:
    _ended(owner, 1, 2)
    owner.add(task(3))
    pairs = (("ann", "b"), ("ann", "c"), ("ann", "z"), ("bob", "b"))
    owner.write(
        records=[RecordChange(collection, key, b"1") for collection in ("x", "y") for key in "abcde"],
        keys=[
            IdempotencyRow(*pair, number, "", 2 * LATER_US) for pair, number in zip(pairs, (1, 2, 1, 1), strict=True)
        ],
    )
    removal = Removal("ann", [KeyRange("x", "b", "d")], tasks=[1, 3], keys=[KeyRange("ann", "a", "d")])
    assert any(owner.ledger.erase(removal, 2, ()) for _ in range(2))
    reads = owner.ledger.reads()
    assert _left(owner) == [2]
    for collection, left in (("x", "ae"), ("y", "abcde")):
        records = reads.asked(RecordsByKey(collection, tuple("abcde"), 0)).records
        assert sorted(record.key for record in records) == list(left)
    assert {(row.tenant, row.key) for row in reads.asked(IdempotencyOf(pairs, NOW_US)).keys} == set(pairs[1:])

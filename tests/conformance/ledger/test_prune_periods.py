"""A scheduler's pruning reads the rows of kept batches once, and still finds everything else."""

import random

import pytest

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner, batch, outcome, shard, task
from wsaios.kernel.costs.usage import DAY_US
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.sqlite.pruning import Pruner

pytestmark = pytest.mark.parametrize("lasting", ["file", "postgres"], indirect=True)
START_US = NOW_US - 100 * DAY_US
KEPT = {number: START_US + number * DAY_US for number in range(1, 61)}
"""When each row of the kept batch finished."""


def old_batch(*, keep):
    return batch(500, keep=keep, rows=len(KEPT), ended={6: len(KEPT)}, created_us=START_US)


def finish(owner, times, in_shard=1):
    rows = owner.add(*(task(number, shard=in_shard) for number in times))
    owner.end(*(outcome(row, ended_us=times[row.id]) for row in rows))


def prune(owner, before_us=NOW_US + 1000):
    """Run a round as a scheduler does, and return the tasks that remain."""
    while owner.ledger.prune(before_us, 7, [1, 2]) >= 7:
        pass
    return {number for number, _ in owner.ledger.reads().ended_ids(0, 1 << 62, 1000)}


@pytest.fixture
def owner(lasting, monkeypatch):
    for database in ("sqlite", "postgres"):
        monkeypatch.setattr(f"wsaios.ledger.{database}.pruning.MIN_KEPT_ROWS", len(KEPT))
    owner = LedgerOwner(lasting())
    owner.write(shards=[shard(1), shard(2, batch=500)], batches=[old_batch(keep=True)])
    finish(owner, KEPT, in_shard=2)
    return owner


@pytest.fixture
def rows_read(monkeypatch):
    """The kept rows that lie in the periods which pruning's queries have asked for."""
    numbers = set()

    def watched(query):
        def run(self, name, **given):
            if name in {"prune_choose", "first_not_kept"}:
                numbers.update(
                    number for number, at_us in KEPT.items() if given["from_us"] <= at_us < given["until_us"]
                )
            return query(self, name, **given)

        return run

    monkeypatch.setattr(Session, "rows", watched(Session.rows))
    monkeypatch.setattr(Pruner, "_value", watched(vars(Pruner)["_value"]))
    return numbers


def test_the_next_owner_rereads_only_the_kept_rows_near_a_task_that_must_stay(owner, lasting, rows_read):
    finish(owner, {100: KEPT[5] - 1})
    owner.write(releases=[100])
    assert prune(owner) == {*KEPT, 100}
    assert rows_read == set(KEPT)
    owner.ledger.close()
    successor = LedgerOwner(lasting())
    rows_read.clear()
    assert prune(successor) == {*KEPT, 100}
    assert rows_read == {5, 60}
    successor.write(releases_done=[100])
    assert prune(successor) == set(KEPT)
    prune(successor)
    rows_read.clear()
    prune(successor)
    assert rows_read == {60}


def test_the_rows_of_a_released_batch_go_although_another_batch_is_kept(owner):
    owner.write(batches=[batch(501, keep=True, rows=100, created_us=START_US)])
    assert prune(owner) == set(KEPT)
    owner.write(batches=[old_batch(keep=False)])
    assert prune(owner) == set()


def test_the_rows_of_a_deleted_batch_go(owner):
    prune(owner)
    assert owner.ledger.delete_batch(500)
    assert prune(owner, before_us=0) == set()


def test_work_that_finishes_after_the_time_was_set_back_goes(owner):
    prune(owner)
    owner.ledger.set_time_back(KEPT[10])
    owner.now_us = KEPT[10]
    finish(owner, {100: owner.now_us})
    assert prune(owner, before_us=KEPT[11]) == set(KEPT)


def test_an_explicit_prune_reads_everything(owner):
    prune(owner)
    finish(owner, {100: KEPT[10]})
    assert owner.ledger.prune(NOW_US, 10) == 1


@pytest.mark.parametrize("seed", range(3))
def test_exactly_the_expired_tasks_go_while_the_retention_changes_and_parents_are_released(owner, seed):
    rng = random.Random(seed)
    times = {number: rng.choice(list(KEPT.values())) + rng.randint(-1, 1) for number in range(100, 180)}
    finish(owner, times)
    needed = rng.sample(list(times), 40)
    owner.write(releases=needed)
    while needed:
        owner.write(releases_done=needed[:4])
        needed = needed[4:]
        before_us = START_US + rng.randint(1, 80) * DAY_US
        times = {number: at_us for number, at_us in times.items() if at_us >= before_us or number in needed}
        assert prune(owner, before_us) == {*KEPT, *times}

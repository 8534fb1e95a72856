"""A list that is found through a tenant's or a handler's shards has the same tasks as a scan."""

from random import Random

import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner, outcome, shard, task
from wsaios.kernel.ports.filters import ID_MAX, TaskFilter
from wsaios.ledger.statements import migrations

TASKS = 200
HANDLERS = ["x", "y", "model/m", "model", "model0", "Model/m"]


def _fill(owner, random):
    """Store tasks in all states, and return the shard and the state of each. A task ends at the time of its id."""
    shards = [shard(number, tenant=random.choice("ab"), handler=random.choice(HANDLERS)) for number in range(2, 30)]
    tasks = {number: (random.choice(shards), random.randint(1, 10)) for number in range(1, TASKS)}
    owner.write(shards=shards)
    rows = owner.add(*(task(number, min(state, 5), shard=home.id) for number, (home, state) in tasks.items()))
    owner.end(*(outcome(row, tasks[row.id][1], ended_us=row.id) for row in rows if tasks[row.id][1] > 5))
    return tasks


def _check_lists(reads, tasks, random, count):
    for _ in range(count):
        tenant, handler = random.choice(
            [("a", ""), ("", "x"), ("b", "y"), ("b", ""), ("a", "absent"), ("", ""), ("", "model/m")]
        )
        states = tuple(random.sample(range(1, 11), random.choice([0, 0, 1, 3])))
        period = random.choice([(0, ID_MAX), (0, ID_MAX), (50, 150)])
        where = TaskFilter(states, tenant, 0, handler, random.random() < 0.5, *period, random.random() < 0.5)
        cursor = random.randrange(1, TASKS)
        limit = random.choice([1, 3, 50])
        budget = random.choice([1, 60, 10_000, 10_000])
        low, high = where.bounds(cursor, None)
        expected = [
            number
            for number, (home, state) in tasks.items()
            if low <= number <= high and where.matches(home, state) and (state <= 5 or number in range(*period))
        ]
        listed = []
        while cursor is not None and len(listed) < limit:
            views, cursor = reads.task_scan(where, cursor, limit - len(listed), 40, budget)
            listed += [view.row.id for view in views]
        assert listed == sorted(expected, reverse=where.newest_first)[:limit], (where, limit, budget)


def test_lists_have_the_first_matching_tasks_with_any_budget(owner):
    random = Random(1)
    tasks = _fill(owner, random)
    _check_lists(owner.ledger.reads(), tasks, random, 100)


@pytest.mark.parametrize("newest_first", [False, True])
def test_a_backlog_that_exceeds_the_budget_is_listed_in_order(owner, newest_first):
    owner.add(*(task(number, key=abs(50 - number)) for number in range(1, 100)))
    where = TaskFilter(tenant="default", newest_first=newest_first)
    views, _ = owner.ledger.reads().task_scan(where, ID_MAX if newest_first else 0, 2, 8, 32)
    assert [view.row.id for view in views] == ([99, 98] if newest_first else [1, 2])


@pytest.mark.parametrize("budget", [0, 10_000])
def test_model_calls_can_be_left_out(owner, budget):
    shards = [shard(number, handler=handler) for number, handler in enumerate(HANDLERS, 2)]
    owner.write(shards=shards)
    owner.add(*(task(home.id, state=3, shard=home.id) for home in shards))
    views, _ = owner.ledger.reads().task_scan(TaskFilter(model_calls=False), 0, 10, 40, budget)
    assert [view.shard.handler for view in views] == ["x", "y", "model", "model0", "Model/m"]


def test_a_task_behind_many_model_calls_is_found_without_scanning_them(owner):
    owner.write(shards=[shard(2, handler="model/m"), shard(3, handler="x")])
    owner.add(*(task(number, shard=2) for number in range(1, 100)), task(100, shard=3))
    views, _ = owner.ledger.reads().task_scan(TaskFilter(model_calls=False), 0, 1, 8, 10_000)
    assert [view.row.id for view in views] == [100]


def test_a_ledger_gives_the_same_lists_and_totals_before_it_has_the_indexes(lasting, monkeypatch):
    random = Random(2)
    with monkeypatch.context() as older:
        older.setattr("wsaios.ledger.sqlite.schema.migrations", lambda name: migrations(name)[:13])
        older.setattr("wsaios.ledger.postgres.schema.migrations", lambda name: migrations(name)[:19])
        owner = LedgerOwner(lasting())
        tasks = _fill(owner, random)
        owner.ledger.close()
        reads = lasting().reads()
        _check_lists(reads, tasks, random, 10)
        before = reads.tenant_totals("a", False)
    assert before.size_bytes > 0
    LedgerOwner(lasting())
    _check_lists(reads, tasks, random, 10)
    assert reads.tenant_totals("a", False) == before


@pytest.mark.parametrize("handler", ["", "x"])
def test_a_filter_that_matches_no_failure_ends_without_scanning_the_others(owner, handler):
    owner.write(shards=[shard(2, handler="x"), shard(3, handler="y")])
    rows = owner.add(*(task(number, shard=2 + number % 2) for number in range(1, 200)))
    owner.end(*(outcome(row, 6 if row.shard == 2 else 7) for row in rows))
    where = TaskFilter(states=(7 if handler else 8,), handler=handler)
    assert owner.ledger.reads().task_scan(where, 0, 2, 8, 32) == ([], None)

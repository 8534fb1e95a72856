"""Finding order keys whose tasks wait for each other."""

from types import SimpleNamespace

import msgspec
import pytest

from wsaios.kernel.costs.accounts import Lineage
from wsaios.kernel.functions.durable import Durable, ParentStep, step_key
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.order_keys import Turn
from wsaios.kernel.tasks.task import Body
from wsaios.scheduler.service.attention import order_cycles as module
from wsaios.scheduler.service.attention.order_cycles import KeyWait, has_order_keys, order_cycles


class Queues:
    """The reads of a ledger in which task 1 holds the key a, task 2 holds b, and task 3 holds c."""

    def __init__(self):
        self.entries = []
        self.views = {}
        self.batches = {}
        for key in "abc":
            self.add(key)

    def add(self, key, started_by=0, *, is_awaited=True):
        task_id = len(self.views) + 1
        turn = Turn(key, f"{task_id:03}", waits=any(entry.key.startswith(key) for entry in self.entries))
        lineage = Lineage((encode(99), encode(started_by))) if started_by else None
        durable = Durable(parent=started_by) if is_awaited else None
        task = SimpleNamespace(id=task_id, body=Body(0, turn=turn, lineage=lineage, durable=durable))
        self.views[task_id] = SimpleNamespace(live=task, shard=SimpleNamespace(batch=0))
        self.entries.append(Record(turn.entry_key(key), b"%d" % task_id))
        return task_id

    def asked(self, query):
        if isinstance(query, ById):
            return QueryResult(tasks=[self.views[task_id].live for task_id in query.ids])
        entries = sorted((entry for entry in self.entries if entry.key >= query.low), key=lambda entry: entry.key)
        return QueryResult(records=entries[: query.limit])

    def task_view(self, task_id):
        return self.views.get(task_id)

    def batch(self, batch_id):
        return self.batches.get(batch_id)


@pytest.fixture(autouse=True)
def short_pages(monkeypatch):
    monkeypatch.setattr(module, "_PAGE", 2)


def cycles_of(queues):
    return [set(cycle) for cycle in order_cycles(queues)]


def test_tasks_that_wait_in_one_direction_form_no_cycle():
    queues = Queues()
    queues.add("b", started_by=1)
    queues.add("a")
    assert has_order_keys(queues)
    assert cycles_of(queues) == []
    queues.entries.clear()
    assert not has_order_keys(queues)


def test_a_task_that_has_its_turn_waits_for_nobody():
    queues = Queues()
    holder = queues.add("d", started_by=1)
    queues.add("a", started_by=holder)
    assert cycles_of(queues) == []


def test_a_task_that_has_moved_on_from_its_key_is_ignored():
    queues = Queues()
    queues.add("b", started_by=1)
    queues.views[queues.add("a", started_by=2)].live.body.turn = None
    assert cycles_of(queues) == []


@pytest.mark.parametrize("is_awaited", [True, False])
def test_two_keys_that_wait_for_each_other_are_one_cycle(is_awaited):
    queues = Queues()
    first = queues.add("b", started_by=1)
    second = queues.add("a", started_by=2, is_awaited=is_awaited)
    assert cycles_of(queues) == [{KeyWait(1, first, "b", is_awaited=True), KeyWait(2, second, "a", is_awaited)}]


def test_a_certain_cycle_is_not_hidden_by_a_possible_one():
    queues = Queues()
    queues.add("c", started_by=1, is_awaited=False)
    queues.add("a", started_by=3, is_awaited=False)
    for key, holder in (("b", 1), ("a", 2)):
        for is_awaited in (False, True, False):
            queues.add(key, holder, is_awaited=is_awaited)
    (cycle,) = cycles_of(queues)
    assert {(wait.holder, wait.is_awaited) for wait in cycle} == {(1, True), (2, True)}


@pytest.mark.parametrize(
    "meta, is_awaited",
    [({"parent_step": msgspec.to_builtins(ParentStep(2, step_key(2, 0, "rows")))}, True), ({}, False), (None, False)],
)
def test_a_row_is_awaited_if_its_batch_is_a_step(meta, is_awaited):
    queues = Queues()
    queues.add("b", started_by=1)
    row = queues.add("a", started_by=2, is_awaited=False)
    queues.views[row].shard.batch = 7
    queues.batches[7] = None if meta is None else SimpleNamespace(meta=meta)
    assert KeyWait(2, row, "a", is_awaited) in cycles_of(queues)[0]


@pytest.mark.parametrize("between", [None, SimpleNamespace(live=None, shard=SimpleNamespace(batch=0))])
def test_a_task_is_not_awaited_through_a_parent_that_has_ended(between):
    queues = Queues()
    queues.add("b", started_by=1)
    waiting = queues.add("a", started_by=2)
    queues.views[waiting].live.body.durable.parent = 50
    queues.views[50] = between
    assert KeyWait(2, waiting, "a", is_awaited=False) in cycles_of(queues)[0]

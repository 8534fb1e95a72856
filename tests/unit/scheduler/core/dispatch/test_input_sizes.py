"""When the sizes of prompts are read and forgotten, and how many calls of those sizes fit."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from wsaios.kernel.costs.usage import NOTHING, Cap, Spend
from wsaios.kernel.tasks.task import Codec, Flag
from wsaios.scheduler.core.dispatch.spending import input_sizes
from wsaios.scheduler.core.dispatch.spending.cap_account import NO_SIZE, Budget, CapAccount, InputSize
from wsaios.scheduler.core.dispatch.spending.input_sizes import InputSizes

MODEL = "model/chat"
PER_CALL = 7


def payload_of(task_id, length=4000):
    return SimpleNamespace(id=task_id, codec=Codec.JSON, data=json.dumps({"prompt": "x" * length}).encode())


class Queue:
    """Stands for the task table and for one window. A call costs `PER_CALL`, and 1 for each token."""

    def __init__(self):
        price = SimpleNamespace(most_nanocost=lambda charge, _: PER_CALL + charge.input_tokens)
        self.executor = SimpleNamespace(handlers={MODEL: SimpleNamespace(batch_size=1, price=price)}, slots=[])
        self.shard = SimpleNamespace(id=1, handler=MODEL, batch=0)
        self.tasks, self.batches, self.new_payloads, self.queries = {}, {}, {}, []
        self.new_payload = Mock(side_effect=self.new_payloads.get)
        self.now_us = 0
        self.sizes = InputSizes(self)
        self.account = CapAccount(None)
        self.account.spent = NOTHING
        for _ in range(20):
            self.account.add(MODEL, NOTHING)
        self.running = Mock(return_value={})

    def add(self, task_id, length=4000, *, is_new=True, flags=0):
        self.tasks[task_id] = SimpleNamespace(id=task_id, body=SimpleNamespace(flags=flags))
        if is_new:
            self.new_payloads[task_id] = payload_of(task_id, length)

    def front(self, count):
        return list(self.tasks.values())[:count]

    def ask(self, query, then):
        self.queries.append((query, then))

    def answer(self, *task_ids):
        query, then = self.queries.pop()
        assert query == input_sizes.ArgumentsOf(task_ids)
        then(SimpleNamespace(arguments=list(map(payload_of, task_ids))))

    def allowed(self, tokens=10**9):
        return self.sizes.rows_allowed(self, [Budget(self.account, Cap(tokens), 0, self.running)], 100)

    def size(self, task_id):
        return self.sizes.of(task_id, MODEL)


@pytest.fixture
def queue():
    return Queue()


def test_a_new_call_is_measured_once_and_without_a_query(queue):
    queue.add(1)
    assert (queue.allowed(), queue.queries) == (1, [])
    assert queue.size(1).nanocost == PER_CALL + queue.size(1).tokens > 1000
    queue.batches = None
    assert (queue.allowed(), queue.new_payload.call_count) == (1, 1)


def test_stored_arguments_are_read_once_and_only_for_unmeasured_calls(queue):
    queue.add(1)
    queue.allowed()
    for task_id in 2, 3:
        queue.add(task_id, is_new=False)
        assert (queue.allowed(), queue.allowed(), len(queue.queries)) == (0, 0, 1)
        queue.answer(task_id)
        assert queue.allowed() == task_id


def test_the_next_stage_of_a_task_is_measured_again(queue):
    for length in 4000, 40:
        queue.add(1, length)
        queue.allowed()
    assert 0 < queue.size(1).tokens < 100


def test_a_gateway_request_has_no_size(queue):
    queue.add(1, flags=Flag.TRANSIENT)
    assert (queue.allowed(), queue.size(1)) == (1, NO_SIZE)


def test_a_call_of_a_model_that_was_removed_during_the_query_has_no_cost(queue):
    queue.add(1, is_new=False)
    queue.allowed()
    queue.executor.handlers.clear()
    queue.answer(1)
    assert queue.size(1).tokens > queue.size(1).nanocost == 0


def test_running_calls_are_counted_only_near_the_cap(queue):
    for task_id in range(5):
        queue.add(task_id)
    assert (queue.allowed(), queue.running.called) == (5, False)
    queue.account.spent = Spend(tokens=10_000)
    assert (queue.allowed(13_000), queue.running.called) == (2, True)


def test_an_empty_window_is_not_held(queue):
    assert queue.allowed()


@pytest.mark.parametrize("where", ["waiting", "running", "gone"])
def test_a_size_is_forgotten_once_its_call_is_neither_waiting_nor_running(monkeypatch, where):
    monkeypatch.setattr(input_sizes, "_MIN_SIZES", 0)
    queue = Queue()
    queue.add(1, 400_000)
    queue.allowed()
    if where != "waiting":
        del queue.tasks[1]
    if where == "running":
        queue.executor.slots = [(1, 1)]
    queue.add(2, 40)
    queue.allowed(10_000)
    # While a large prompt is remembered, this cap is near.
    assert (queue.size(1) != NO_SIZE, queue.running.called) == (where != "gone",) * 2


def test_sizes_are_not_swept_again_until_their_number_has_doubled(monkeypatch):
    monkeypatch.setattr(input_sizes, "_MIN_SIZES", 0)
    queue = Queue()
    for task_id in 1, 2:
        queue.add(task_id)
        queue.allowed()
    del queue.tasks[1]
    queue.add(3)
    queue.allowed()
    assert queue.size(1) != NO_SIZE


def test_a_prompt_of_average_size_reserves_nothing_more(queue):
    size = InputSize(100, 1000)
    account = CapAccount(None)
    assert account.beyond_average(MODEL, size) == Spend(tokens=200, nanocost=2000)
    account.add(MODEL, Spend(1, tokens=150, nanocost=1500), size)
    assert account.beyond_average(MODEL, size) == NOTHING


def test_a_budget_counts_its_running_calls_only_if_a_call_might_not_fit(queue):
    spec = SimpleNamespace(name=MODEL, batch_size=1)
    for attempts, is_counted in (0, False), (1000, True):
        assert Budget(queue.account, Cap(1000), attempts, queue.running).rows_allowed(spec)
        assert queue.running.called is is_counted

"""The queues of order keys: finding their first tasks, and checking them."""

import pytest

from tests.conformance.ledger.ledger_owner import body, ids, task
from wsaios.kernel.ports.ledger import FirstInQueues
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.order_keys import QUEUES, Turn

MISSING = "1 tasks are missing from the queue of their order key, or are wrongly in it"
WRONG_TURN = "1 tasks have the turn under their order key too early, or will never get it"


def entry(key, task_id):
    return RecordChange(QUEUES, key, b"%d" % task_id)


def ordered(task_id, position, *, waits):
    turn = Turn("key", position, waits)
    return task(task_id, State.PENDING if waits else State.READY, body=body(turn=turn, reason="a NUL: \0"))


def test_the_first_task_of_each_queue_is_found_unless_a_finished_one_keeps_the_turn(owner):
    entries = {"aa/1": 3, "aa/1+": 2, "aa/2": 1, "aab/1": 4, "bb/1": -9, "bb/2": 5, "cc/7": 6}
    owner.add(*map(task, range(1, 7)), records=[entry(*pair) for pair in entries.items()])
    assert ids(owner.ask(FirstInQueues(("cc", "bb", "aa", "empty"))).tasks) == [3, 6]


@pytest.mark.parametrize(
    "tasks, entries, facts, problems",
    [
        ([(1, "1", False), (2, "2", True)], {"aa/1": 1, "aa/2": 2}, [], []),
        ([(1, "1", True)], {"aa/1": 1}, [("order", "changed", ["aa"])], []),
        ([(2, "2", True)], {"aa/1": -1, "aa/2": 2}, [("order.kept", "1", {})], []),
        ([(1, "1", True)], {}, [], [MISSING]),
        ([(1, "1", False)], {"aa/1": 1, "aa/2": 2}, [], [MISSING]),
        ([(1, "1", False), (2, "2", False)], {"aa/1": 1, "aa/2": 2}, [], [WRONG_TURN]),
        ([(1, "1", True)], {"aa/1": 1}, [("order", "changed", ["bb"])], [WRONG_TURN]),
        ([(2, "2", True)], {"aa/1": -1, "aa/2": 2}, [], [WRONG_TURN]),
    ],
)
def test_a_check_finds_tasks_that_overlap_or_are_stuck(owner, tasks, entries, facts, problems):
    if not hasattr(owner.ledger, "check"):
        pytest.skip("the simulated ledger has no check")
    rows = [ordered(task_id, position, waits=waits) for task_id, position, waits in tasks]
    owner.add(*rows, records=[entry(*pair) for pair in entries.items()], facts=facts)
    assert owner.ledger.check() == problems

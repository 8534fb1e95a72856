"""Which workers a retry may go to, and when a worker is reported as failing."""

from datetime import UTC, datetime

from tests.unit.engines.remote.lanes import works
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.failing_workers import RECENT_S, FailingWorkers
from wsaios.engines.remote.messages import Registration
from wsaios.kernel.ports.workers import WorkerView


class Lane:
    """The workers ``a`` and ``b``, with one slot each. That of ``b`` is in use."""

    def __init__(self):
        self.now_s = 0.0
        self.reported = []
        self.workers = [Capacity(name, Registration(1, {})) for name in "ab"]
        self.workers[1].busy = 1
        self.failing = FailingWorkers("lane", lambda _, **it: self.reported.append(it["worker"]), lambda: self.now_s)

    def fail(self, worker, *tasks, refused=False, gave_up=False):
        for task, work in zip(tasks, works(*tasks), strict=True):
            self.failing.failed(worker, work, task, "RuntimeError", refused=refused, gave_up=gave_up)

    def succeed(self, worker, task=99, handler="h"):
        self.failing.succeeded(worker, handler, task)

    def for_retry(self):
        return "".join(worker.worker for worker in self.failing.for_retry(*works(1), self.workers))


def test_three_different_tasks_must_fail_in_a_row():
    lane = Lane()
    lane.succeed("b")
    lane.fail("a", 1, 1, 1, 2)
    assert (lane.for_retry(), lane.reported) == ("ab", [])
    lane.fail("a", 3, 4)
    assert (lane.for_retry(), lane.reported) == ("b", ["a"])
    lane.succeed("a")
    assert lane.for_retry() == "ab"


def test_tasks_that_give_up_are_reported_but_make_no_retry_avoid_their_worker():
    lane = Lane()
    lane.succeed("b")
    lane.fail("a", 1, 2, 3, gave_up=True)
    lane.fail("a", 4, 5)
    assert (lane.for_retry(), lane.reported) == ("ab", ["a"])
    lane.fail("a", 6, gave_up=True)
    lane.fail("a", 7)
    assert lane.for_retry() == "b"


def test_calls_that_ended_before_their_workers_joined_name_no_handler():
    handlers = []
    failing = FailingWorkers("lane", lambda _, **fields: handlers.append(fields["handler"]))
    for handler in ("", "h"):
        failing.succeeded("b", handler, 99)
        for task, work in enumerate(works(1, 2, 3)):
            work.handler = handler
            failing.failed("a", work, task, "RuntimeError")
    view = WorkerView("a", "lane", "active", 1, 0, 1.0, [], [], {}, {}, 0.0, 0.0, None, 0, datetime.now(UTC))
    assert (failing.describe(view).failing, handlers) == (["h"], ["h"])


def test_a_retry_waits_only_for_a_worker_that_has_succeeded_within_a_minute():
    lane = Lane()
    lane.succeed("b")
    lane.fail("a", 1, 2, 3)
    lane.now_s += RECENT_S
    assert lane.for_retry() == "ab"
    lane.workers[1].busy = 0
    assert lane.for_retry() == "b"


def test_a_retry_waits_for_the_first_call_of_its_handler_on_another_worker():
    lane = Lane()
    lane.workers[1].take(*works(9))
    lane.fail("a", 1, 2, 3)
    assert lane.for_retry() == "b"
    lane.now_s += RECENT_S
    assert lane.for_retry() == "ab"


def test_further_failures_do_not_renew_the_wait_for_a_long_call():
    lane = Lane()
    lane.workers[1].take(*works(9))
    lane.fail("a", 1, 2, 3)
    lane.now_s += RECENT_S
    lane.fail("a", 1, 4)
    assert lane.for_retry() == "ab"


def test_successes_of_another_handler_do_not_hide_a_fault():
    lane = Lane()
    lane.succeed("b")
    for task in (1, 2, 3):
        lane.fail("a", task)
        lane.succeed("a", handler="other")
    assert lane.for_retry() == "b"


def test_no_worker_is_avoided_or_reported_while_all_fail():
    lane = Lane()
    lane.succeed("a")
    lane.succeed("b")
    for task in range(1, 30):
        lane.fail("ab"[task % 2], task)
    assert (lane.for_retry(), lane.reported) == ("ab", [])


def test_a_worker_that_has_just_worked_is_reported_once_its_task_succeeds_elsewhere():
    lane = Lane()
    lane.succeed("a")
    lane.fail("a", 1, 2, 3)
    lane.succeed("b")
    assert lane.reported == []
    lane.succeed("b", task=2)
    assert lane.reported == ["a"]


def test_one_refusal_of_its_key_is_enough_to_avoid_a_worker():
    lane = Lane()
    lane.succeed("b")
    lane.fail("a", 1, refused=True)
    assert lane.for_retry() == "b"
    assert [lane.failing.is_retry(work) for work in works(1, 2)] == [True, False]

"""Which stored event a durable function's wait takes, and which ones it drops."""

import pytest

from tests.unit.scheduler.core.waiting_function import Function
from wsaios.kernel.errors import NotPossible, UnknownTask
from wsaios.kernel.functions.durable import DISCARD, StepWait
from wsaios.kernel.ports.durable_events import DeliverSignal, ReadSteps, Suspend, WatchStep
from wsaios.kernel.tasks.task import NewTask


@pytest.fixture
def function():
    return Function()


def test_events_of_the_same_instant_are_all_taken_in_order(function):
    for data in b"1", b"2":
        assert function.send("paid", data).awaited is False
    assert (function.wait("paid"), function.unread) == (b"1", 1)
    assert (function.wait("paid#2"), function.unread) == (b"2", 0)


def test_an_open_wait_takes_an_event_with_its_sender_and_its_hints(function):
    function.wait("paid")
    assert function.send("paid", sender="ann", hints=b"hints").awaited is True
    step = function.replies["paid"]
    assert (step.result, step.sender, step.hints, function.unread) == (b"1", "ann", b"hints", 0)


def test_an_event_answers_and_unlists_only_the_waits_for_it(function):
    for name in "paid", "shipped":
        function.wait(name, polls=True)
    function.send("shipped")
    assert function.listed == ["paid"]
    assert (function.wait("paid"), function.wait("shipped")) == (None, b"1")


def test_a_suspended_function_wakes_only_for_an_event_that_it_waits_for(function):
    function.wait("paid")
    function.step(Suspend(None, function.task, function.fence, ["paid"]))
    function.send("shipped")
    assert not function.works
    function.send("paid")
    assert function.works


def test_a_new_question_drops_all_earlier_events_and_refuses_a_plain_one(function):
    for _ in range(4):
        function.send("approval")
    assert function.wait("approval", "5") == b"1"
    assert function.wait("approval#2", "5000") is None
    assert (function.unread, function.warned_of("asks a new question")) == (0, [["approval"]])
    assert isinstance(function.send("approval"), NotPossible)
    function.send("approval", b"2", key="new")
    assert function.taken_by("approval#2") == b"2"


def test_a_new_question_without_earlier_events_warns_of_nothing(function):
    for name, show in ("approval", "5"), ("approval#2", "5000"):
        assert function.wait(name, show) is None
    assert function.warnings == []


def test_an_answer_to_one_question_is_left_alone_by_another(function):
    for name in "approval", "approval#2":
        function.wait(name, "5", polls=True)
    function.send("approval#2")
    assert (function.wait("approval", "5"), function.wait("approval#2", "5")) == (None, b"1")


def test_a_cancelled_wait_puts_its_event_back_for_the_waits_for_that_event(function):
    function.send("paid")
    function.wait("paid")
    for name in "paid#2", "shipped":
        function.wait(name)
    function.cancel_wait("paid")
    assert (function.taken_by("paid#2"), function.listed) == (b"1", ["shipped"])


def test_the_answer_to_a_cancelled_question_is_dropped(function):
    function.wait("approval#2", "5")
    function.send("approval#2")
    function.cancel_wait("approval#2")
    assert (function.unread, function.warned_of("cancelled a wait")) == (0, [["approval"]])


def test_a_replay_drops_the_unread_answers_to_the_questions_that_it_discards(function):
    for event in "approval", "other":
        function.send(event)
    function.core.table.tasks[function.task].body.durable.retry = ["approval" + DISCARD]
    function.step(ReadSteps(None, function.task, function.fence, ""))
    assert (function.unread, function.warned_of("asks again")) == (1, [["approval"]])


def test_a_wait_drops_an_answer_to_the_discarded_wait_that_had_its_name(function):
    function.wait("approval#2", "5", polls=True)
    function.send("approval#2")
    function.discard("approval#2")
    assert function.wait("approval#2", "5000") is None
    assert (function.unread, function.warned_of("asks again")) == (0, [["approval"]])


def test_an_event_for_an_unknown_task_is_refused(function):
    assert isinstance(function.ask(lambda token: DeliverSignal(token, 1, "paid", b"1")), UnknownTask)


def test_a_child_keeps_its_fingerprint_until_its_step_has_ended(function):
    wait = StepWait("child", "call", "echo", fingerprint="arguments")
    function.step(WatchStep("child", function.task, function.fence, wait, NewTask("echo", b"{}")))
    function.end()
    assert function.replies["child"].fingerprint == "arguments"
